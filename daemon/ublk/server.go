// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package ublk serves files of a volume as block devices, through the kernel's ublk driver. See
// doc/guide/block.md.
//
// A [Server] has the devices of one mount. Each is a [volume.Attachment], a device of the driver
// with a thread and a ring for each queue, and a [Record], by which the next daemon finds the
// device if this one dies. The process never opens a block device that it serves.
package ublk

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/volume"
)

// Server serves the devices of one mount. Set the exported fields before the first call.
type Server struct {
	Volume *volume.Volume
	Fsid   uint64
	Mount  string // id of the daemon
	RunDir string
	Log    *slog.Logger

	changes  syncs.Gate // has the devices that start, grow or end
	requests syncs.Gate // counts the running requests of all devices

	mu      sync.Mutex
	devices map[uint64]*attached // keyed by token, including devices that start or stop; guarded by mu
	idle    chan struct{}        // closed when the last device has gone; guarded by mu
	refuses bool                 // guarded by mu
}

// attached is a device with its file. Only the goroutine of run uses it, except for the channels.
type attached struct {
	device
	record     Record
	lock       *os.File
	attachment *volume.Attachment

	detach chan chan error // asks for the end, and gets its result
	ended  chan struct{}
}

// Request is what [Server.Attach] is to do.
type Request struct {
	Record        // File, Ino, Number, ReadOnly; SectorSize and Queues, or 0
	Sparse   bool // attach the file even if the volume has no room for its holes
	Archived bool // attach the file even if requests have to wait for the archive
}

var errRefused = fmt.Errorf("its mount is ending or being upgraded: %w", syscall.EAGAIN)

func (s *Server) add(r Record) (*attached, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refuses {
		return nil, errRefused
	}
	r.Fsid, r.Mount = s.Fsid, s.Mount
	a := &attached{record: r, detach: make(chan chan error), ended: make(chan struct{})}
	a.driver, a.log, a.readOnly, a.stopping = kernel{}, s.Log.With("file", r.File), r.ReadOnly, make(chan struct{})
	a.requests = &s.requests
	if len(s.devices) == 0 {
		s.devices, s.idle = map[uint64]*attached{}, make(chan struct{})
	}
	s.devices[r.Token] = a
	return a, nil
}

// drop forgets a device. Its record stays if keep is set.
func (s *Server) drop(a *attached, keep bool) {
	if a.lock != nil {
		if !keep {
			_ = os.Remove(a.lock.Name()) // if this fails, the next daemon removes the record
		}
		a.lock.Close()
	}
	close(a.ended)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.devices, a.record.Token)
	if len(s.devices) == 0 {
		close(s.idle)
	}
}

// Refuse makes the server refuse new devices. If it has devices it does nothing, and returns a
// channel that is closed when they are gone.
func (s *Server) Refuse() (busy <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.devices) > 0 {
		return s.idle
	}
	s.refuses = true
	return nil
}

// Attach makes a block device of a file.
func (s *Server) Attach(r Request) (Record, error) {
	r.Token, r.SectorSize, r.Queues = rand.Uint64(), cmp.Or(r.SectorSize, format.SmallSize), cmp.Or(r.Queues,
		min(runtime.NumCPU(), 4))
	if r.SectorSize != 512 && r.SectorSize != format.SmallSize || r.Queues < 1 || r.Queues > 64 || r.Number < -1 ||
		r.Number >= 1<<20 {
		return Record{}, fmt.Errorf("sectors have 512 or 4096 bytes, a device has 1 to 64 queues and a "+
			"number below 1048576: %w", text.Explained(syscall.EINVAL))
	}
	if !s.changes.TryEnter() {
		return Record{}, errRefused
	}
	defer s.changes.Leave()
	a, err := s.add(r.Record)
	if err != nil {
		return Record{}, err
	}
	if err = s.attachFile(a); err == nil {
		if err = s.checkFile(a, &r); err == nil {
			err = s.start(a)
		}
		if err != nil {
			err = errors.Join(err, a.attachment.Detach(&volume.Caller{}))
		}
	}
	if err != nil {
		s.drop(a, false)
		return Record{}, err
	}
	a.log.Info("attached", "device", a.record.Device())
	record := a.record
	go s.run(a)
	return record, nil
}

// attachFile marks the file. The kernel reports the close of a file some time after the program has
// exited, so it tries for a second.
func (s *Server) attachFile(a *attached) (err error) {
	for range 10 {
		if a.attachment, err = s.Volume.Attach(&volume.Caller{Cancel: a.stopping}, a.record.Ino, a.record.Token,
			false); !errors.Is(err, syscall.EBUSY) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// checkFile refuses files whose device would surprise its user, and sets the size.
func (s *Server) checkFile(a *attached, r *Request) error {
	in, err := s.Volume.Getattr(&volume.Caller{}, r.Ino)
	if err != nil {
		return err
	}
	fs, err := s.Volume.StatfsOf(&volume.Caller{}, r.Ino)
	if err != nil {
		return err
	}
	a.record.Size = int64(in.Size) &^ int64(r.SectorSize-1)
	holes := in.Size - min(in.Size, in.Blocks512()<<sectorShift)
	switch free := fs.Bavail * format.SmallSize; {
	case a.record.Size == 0:
		return fmt.Errorf("it is smaller than a sector: give it a size with truncate or fallocate: %w",
			text.Explained(syscall.EINVAL))
	case in.Flags&format.InodeRetention != 0 && !r.ReadOnly:
		return fmt.Errorf("it is under retention: use --read-only: %w", text.Explained(syscall.EPERM))
	case in.OfflineBlocks > 0 && !r.Archived:
		return fmt.Errorf("it is archived: stage it, or let requests wait with --archived: %w", syscall.ENODATA)
	case holes > free && !r.ReadOnly && !r.Sparse:
		return fmt.Errorf("it is sparse, with %s of holes, and the volume has %s free: "+
			"use --sparse if writes may fail: %w", text.Size(holes), text.Size(free), syscall.ENOSPC)
	}
	return nil
}

func (s *Server) start(a *attached) (err error) {
	a.file = a.attachment
	a.size.Store(a.record.Size)
	if a.lock, err = a.record.lock(s.RunDir, os.O_CREATE|os.O_EXCL); err != nil {
		return err
	}
	if err = a.add(&a.record); err != nil {
		return err
	}
	if err = a.record.write(a.lock); err == nil {
		err = a.start(a.record.SectorSize)
	}
	if err != nil {
		return errors.Join(err, a.stop())
	}
	if err := a.reserveTag(); err != nil {
		a.log.Warn("an upgrade or a recovery under load can delay this device for 30 s: check that /sys is writable",
			"device", a.record.Device(), "err", err)
	}
	return nil
}

// run follows the file until the device is detached, or another program stops it.
func (s *Server) run(a *attached) {
	stopped := make(chan struct{})
	go func() {
		a.queues.Wait()
		close(stopped)
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for seen := (volume.Attr{}); ; {
		result := make(chan error, 1)
		select {
		case <-tick.C:
			if s.changes.TryEnter() {
				s.follow(a, &seen)
				s.changes.Leave()
			}
			continue
		case result = <-a.detach:
		case <-stopped:
			s.changes.Enter(nil)
			defer s.changes.Leave()
		}
		err := a.stop()
		if err == nil { // after an error, requests may still come
			err = a.attachment.Detach(&volume.Caller{})
		}
		a.log.Info("detached", "device", a.record.Device(), "err", err)
		s.drop(a, false)
		result <- err
		return
	}
}

// follow shows the file's new times to stat, and its new size to the driver. seen is what it found
// last.
func (s *Server) follow(a *attached, seen *volume.Attr) {
	in, err := s.Volume.Getattr(&volume.Caller{}, a.record.Ino)
	if err != nil {
		return
	}
	if in.DataVersion != seen.DataVersion {
		a.attachment.ShowAttributes()
	}
	if size := int64(in.Size) &^ int64(a.record.SectorSize-1); size > a.record.Size && in.Size != seen.Size {
		if err = a.grow(size); err == nil {
			a.record.Size = size
			err = a.record.write(a.lock)
		}
		if err != nil {
			a.log.Warn("the file has grown, but not its device, which needs Linux 6.16: detach and attach it",
				"device", a.record.Device(), "err", err)
		}
	}
	*seen = in
}

// Detach removes the device with a token, and commits. Programs that still have it open get errors.
func (s *Server) Detach(token uint64) error {
	s.mu.Lock()
	a := s.devices[token]
	s.mu.Unlock()
	if a == nil {
		return syscall.ENODEV
	}
	if !s.changes.TryEnter() {
		return errRefused
	}
	defer s.changes.Leave()
	result := make(chan error, 1)
	select {
	case a.detach <- result:
		return <-result
	case <-a.ended:
		return syscall.ENODEV
	}
}

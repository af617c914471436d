// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"scoutfs/base/syncs"
	"scoutfs/volume"
)

// The driver keeps a device whose queues have ended, and repeats the requests without an answer
// when a program recovers it. That follows the death of a daemon, and the exec of an upgrade:
//
//	PauseChanges, PauseRequests, State     in the old program; the Resume methods undo them
//	Adopt                                  in the new one

// Recover takes over, in the background, the devices of this volume whose daemon has died.
func (s *Server) Recover() {
	list, err := List(s.RunDir)
	if err != nil {
		s.Log.Warn("cannot look for block devices of an earlier daemon: check the run directory", "err", err)
	}
	for _, r := range list {
		if r.Fsid != s.Fsid || r.Served {
			continue
		}
		lock, err := r.lock(s.RunDir, 0)
		if err != nil { // another mount was faster
			continue
		}
		a, err := s.add(r)
		if err != nil {
			lock.Close()
			continue
		}
		a.lock = lock
		s.startRecovery(a)
	}
}

// startRecovery recovers and runs a device in the background. The channel gets the result of the
// recovery.
func (s *Server) startRecovery(a *attached) <-chan error {
	result := make(chan error, 1)
	s.changes.Enter(nil)
	go func() {
		keep, err := s.recover(a)
		if err != nil {
			if a.attachment != nil {
				err = errors.Join(err, a.attachment.Detach(&volume.Caller{}))
			}
			if keep {
				a.log.Error("cannot recover a block device: end it with scoutfs block detach",
					"device", a.record.Device(), "err", err)
			}
			s.drop(a, keep)
			err = fmt.Errorf("%s: %w", a.record.Device(), err)
		}
		s.changes.Leave()
		if result <- err; err == nil {
			a.log.Info("recovered", "device", a.record.Device())
			s.run(a)
		}
	}()
	return result
}

// recover serves a device again. After an error, keep says that the driver may still have it.
func (s *Server) recover(a *attached) (keep bool, err error) {
	if a.info, err = a.record.find(a.driver); err != nil {
		return err != syscall.ENODEV, err
	}
	if a.info.State == stateDead { // a daemon died while it made or removed the device
		return a.stop() != nil, syscall.ENODEV
	}
	if a.attachment == nil {
		a.attachment, err = s.Volume.Attach(&volume.Caller{Cancel: a.stopping}, a.record.Ino, a.record.Token, true)
	}
	if errors.Is(err, volume.ErrChanged) {
		a.log.Error("removing a block device: unmount and check what was on it, then attach the file again",
			"device", a.record.Device(), "err", err)
		return a.stop() != nil, err
	}
	if err != nil {
		return true, err
	}
	a.file = a.attachment
	a.size.Store(a.record.Size)
	if err = a.record.write(a.lock); err == nil {
		err = a.resume()
	}
	if err != nil {
		return true, errors.Join(err, a.stop())
	}
	return false, nil
}

// State is a device between two programs.
type State struct {
	Record Record
	Lock   int // descriptor of the record's file; its lock keeps other mounts from recovering the device
}

// PauseChanges waits until no device starts, grows or ends, and refuses that until ResumeChanges,
// which has to follow after an error too.
func (s *Server) PauseChanges(ctx context.Context) error {
	if !syncs.Await(ctx, s.changes.Pause) {
		return errors.New("a block device is being attached, recovered or detached: see scoutfs block list")
	}
	return nil
}

// ResumeChanges undoes PauseChanges.
func (s *Server) ResumeChanges() { s.changes.Resume() }

// PauseRequests keeps new requests until ResumeRequests. It returns nil if none is being served,
// and may be called again.
func (s *Server) PauseRequests() error {
	if !s.requests.Pause() {
		return errors.New("requests of block devices do not end")
	}
	return nil
}

// ResumeRequests undoes PauseRequests.
func (s *Server) ResumeRequests() { s.requests.Resume() }

// State returns the devices of a server that is paused.
func (s *Server) State() (list []State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.devices {
		list = append(list, State{a.record, int(a.lock.Fd())})
	}
	return list
}

// Adopt takes over the devices of the previous program. It is the first call, and precedes all that
// could change their files. await waits until the devices are served, and names those that have
// failed.
func (s *Server) Adopt(list []State) (await func() error) {
	var results []<-chan error
	for _, d := range list {
		a, _ := s.add(d.Record) // a new server refuses nothing
		a.lock = os.NewFile(uintptr(d.Lock), d.Record.path(s.RunDir))
		a.attachment = s.Volume.AdoptAttachment(&volume.Caller{Cancel: a.stopping}, d.Record.Ino, d.Record.Token)
		results = append(results, s.startRecovery(a))
	}
	return func() (err error) {
		for _, result := range results {
			err = errors.Join(err, <-result)
		}
		return err
	}
}

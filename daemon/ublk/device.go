// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/volume"
)

const (
	depth      = 64      // requests of a queue
	maxRequest = 1 << 20 // bytes of a read or write
	maxZero    = 1 << 30 // bytes of a discard

	// quiesceWait is how long the driver may need to notice the death of a daemon. If all requests
	// of a queue were under way, it takes their timeout of 30 s: see reserveTag.
	quiesceWait = 2 * time.Minute
	quiescePoll = 5 * time.Millisecond // grows with the wait
)

// driver is the kernel's, or a simulated one.
type driver interface {
	// control performs a command of the control device. arg is nil or points to a structure, which
	// it updates.
	control(cmd, id uint32, value uint64, arg any) error
	open(info *deviceInfo) ([]ring, error)
}

// file is a [volume.Attachment].
type file interface {
	Read(off int64, buf []byte) error
	Write(off int64, data []byte) error
	Zero(off, n int64, keep bool) error
	Sync() error
	Start(t *volume.Transfer, off int64, buf []byte, write bool) bool
	HasPages() bool
	DropPages()
}

// device is a device of the driver that this process serves.
type device struct {
	driver   driver
	file     file
	log      *slog.Logger
	info     deviceInfo
	readOnly bool
	size     atomic.Int64
	requests *syncs.Gate // counts the requests that are being served

	stopping   chan struct{} // closed by stop
	queues     sync.WaitGroup
	complained atomic.Int64 // the Unix time of the last complaint in the log
	repeated   atomic.Bool  // a transfer has failed
}

// add makes the device, which has no block device yet.
func (d *device) add(r *Record) error {
	d.info = deviceInfo{
		Queues: uint16(r.Queues), Depth: depth, MaxRequest: maxRequest, ID: anyDevice, Token: r.Token,
		Features: featureRecovery | featureReissue | featureUpdateSize,
	}
	var offered uint64
	if d.driver.control(cmdFeatures, anyDevice, 0, &offered) == nil && offered&featuresZeroCopy == featuresZeroCopy {
		d.info.Features |= featuresZeroCopy // user copy alone would only cost a system call more
	}
	if r.Number >= 0 {
		d.info.ID = uint32(r.Number)
	}
	switch err := d.driver.control(cmdAdd, d.info.ID, 0, &d.info); err {
	case nil:
	case syscall.EEXIST:
		return fmt.Errorf("%s exists: choose another number: %w", r.Device(), err)
	case syscall.EOPNOTSUPP, syscall.ENOTTY, syscall.ENODEV:
		return fmt.Errorf("the ublk driver is older than Linux 6.4: %w", err)
	default:
		return err
	}
	r.Number, r.Queues = int(d.info.ID), int(d.info.Queues)
	return nil
}

// start makes the block device. The kernel reads its partition table before that returns.
func (d *device) start(sectorSize int) error {
	p := params{
		Len: uint32(binary.Size(params{})), Types: paramsBasic, Attrs: attrReadOnly,
		LogicalShift: uint8(bits.TrailingZeros(uint(sectorSize))), PhysicalShift: format.SmallShift,
		OptimalShift: format.SmallShift, MinShift: format.SmallShift,
		MaxSectors: maxRequest >> sectorShift, Sectors: uint64(d.size.Load()) >> sectorShift,
	}
	if !d.readOnly {
		p.Types, p.Attrs = paramsBasic|paramsDiscard, attrVolatileCache|attrFUA
		p.DiscardGranularity, p.MaxDiscardSegments = format.SmallSize, 1
		p.MaxDiscardSectors, p.MaxZeroSectors = maxZero>>sectorShift, maxZero>>sectorShift
	}
	if d.info.Features&featuresZeroCopy != 0 { // the data device gets the memory of programs
		p.Types, p.AlignmentMask = p.Types|paramsAlignment, 1<<sectorShift-1
	}
	if err := d.driver.control(cmdSetParams, d.info.ID, 0, &p); err != nil {
		return fmt.Errorf("set the device's parameters: %w", err)
	}
	return d.serveAfter(cmdStart)
}

// reserveTag keeps one tag of each queue idle. Older drivers notice the end of a daemon by the
// cancellation of an idle tag's command, or else by the timeout of a request.
func (d *device) reserveTag() error {
	if d.info.Features&featureUpdateSize != 0 { // Linux 6.16
		return nil
	}
	return os.WriteFile(fmt.Sprintf("/sys/block/ublkb%d/queue/nr_requests", d.info.ID),
		fmt.Appendln(nil, d.info.Depth-1), 0)
}

// resume serves a device whose daemon has died. The driver repeats the requests that had no answer.
func (d *device) resume() error {
	for began := time.Now(); ; {
		err := d.driver.control(cmdStartRecovery, d.info.ID, 0, nil)
		if err == nil {
			return d.serveAfter(cmdEndRecovery)
		}
		if err != syscall.EBUSY || time.Since(began) > quiesceWait {
			return fmt.Errorf("begin the recovery: %w", err)
		}
		select {
		case <-d.stopping:
			return syscall.EINTR
		case <-time.After(quiescePoll + time.Since(began)/32):
		}
	}
}

// serveAfter starts the queues, and gives the command that makes the driver use them.
func (d *device) serveAfter(cmd uint32) error {
	each := int(d.info.Depth) * maxRequest
	buffers, err := unix.Mmap(-1, 0, int(d.info.Queues)*each, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return fmt.Errorf("memory for requests: %w", err)
	}
	_ = unix.Madvise(buffers, unix.MADV_NOHUGEPAGE) // small requests use one page of each buffer
	rings, err := d.driver.open(&d.info)
	for i, r := range rings {
		d.queues.Go(func() { (&queue{d: d, ring: r}).run(buffers[i*each:][:each]) })
	}
	go func() {
		d.queues.Wait()
		_ = unix.Munmap(buffers) // cannot fail for a whole mapping
	}()
	if err == nil {
		err = d.driver.control(cmd, d.info.ID, uint64(os.Getpid()), nil)
	}
	if err != nil {
		return fmt.Errorf("start the device: %w", err)
	}
	return nil
}

// stop removes the device. Programs that still have it open get errors.
func (d *device) stop() error {
	close(d.stopping)
	if err := d.driver.control(cmdStop, d.info.ID, 0, nil); err != nil && err != syscall.ENODEV {
		return fmt.Errorf("stop the device: %w", err)
	}
	d.queues.Wait()
	return remove(d.driver, d.info.ID)
}

// remove deletes a device that no queue serves.
func remove(drv driver, id uint32) error {
	err := drv.control(cmdDeleteAsync, id, 0, nil)
	if err == syscall.EOPNOTSUPP { // Linux before 6.11 can only wait until no program has the device open
		err = drv.control(cmdDelete, id, 0, nil)
	}
	if err != nil && err != syscall.ENODEV {
		return fmt.Errorf("delete the device: %w", err)
	}
	return nil
}

// grow makes the device larger. It fails with [errors.ErrUnsupported] if the driver cannot do that.
func (d *device) grow(size int64) error {
	if d.info.Features&featureUpdateSize == 0 {
		return errors.ErrUnsupported
	}
	if err := d.file.Sync(); err != nil { // a crash must not leave the file shorter than the device
		return err
	}
	d.size.Store(size)
	return d.driver.control(cmdUpdateSize, d.info.ID, uint64(size)>>sectorShift, nil)
}

// check refuses requests that the device's parameters do not allow.
func (d *device) check(r *request) error {
	switch {
	case r.op == opFlush:
	case r.op != opRead && d.readOnly:
		return syscall.EROFS
	case r.off < 0 || r.n <= 0 || r.off > d.size.Load()-r.n, r.op <= opWrite && r.n > maxRequest:
		return fmt.Errorf("request for %d bytes at %d: %w", r.n, r.off, syscall.EINVAL)
	}
	return nil
}

// serve performs a request that has passed check.
func (d *device) serve(r *request, buf []byte) error {
	switch r.op {
	case opRead:
		return d.file.Read(r.off, buf[:r.n])
	case opWrite:
		if err := d.file.Write(r.off, buf[:r.n]); err != nil || r.flags&flagFUA == 0 {
			return err
		}
		return d.file.Sync()
	case opFlush:
		return d.file.Sync()
	case opDiscard, opZero:
		return d.file.Zero(r.off, r.n, r.op == opZero && r.flags&flagNoUnmap != 0)
	}
	return fmt.Errorf("operation %d: %w", r.op, syscall.EOPNOTSUPP)
}

// complain logs an error, at most one in ten seconds.
func (d *device) complain(err error) {
	if now, last := time.Now().Unix(), d.complained.Load(); now-last >= 10 && d.complained.CompareAndSwap(last, now) {
		d.log.Error("a request of a block device failed: check the volume's free space, quotas and devices", "err", err)
	}
}

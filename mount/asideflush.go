// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"sync/atomic"

	"scoutfs/block"
	"scoutfs/format"
)

// asideFlushes keeps the flushes of the stamps and the server from hiding lost file data: a device
// reports the loss of cached writes to one flush only. The flushes of commits and of fdatasync are
// the ordinary ones.
type asideFlushes struct {
	begun   atomic.Uint64 // writes of file data; the device can lose one before its caller continues
	written atomic.Uint64 // how many of them have completed
	flushed atomic.Uint64 // how many of those an ordinary flush has reported on

	busy chan struct{} // a semaphore that is held during a flush that is not ordinary
	owed error         // the error that the next ordinary flush reports; guarded by busy
}

func writesFileData(op *block.Op) bool {
	return op.Write && op.Off >= int64(format.FirstDataBlkno)<<format.SmallShift
}

func (a *asideFlushes) begin(op *block.Op) {
	if writesFileData(op) {
		a.begun.Add(1)
	}
}

func (a *asideFlushes) end(op *block.Op) {
	if writesFileData(op) {
		a.written.Add(1)
	}
}

// ordinary runs a flush, and fails also if another flush has failed in its place.
func (a *asideFlushes) ordinary(flush func() error) error {
	written := a.written.Load()
	err := flush()
	a.busy <- struct{}{}
	defer func() { <-a.busy }()
	if err == nil {
		err = a.owed
	}
	a.owed = nil
	a.flushed.Store(written)
	return err
}

// asideDevice is the data device as the stamps and the server use it.
type asideDevice struct{ *fencedDevice }

// Flush implements [block.Device].
func (d asideDevice) Flush() error {
	a := &d.aside
	a.busy <- struct{}{}
	defer func() { <-a.busy }()
	err := d.flush()
	if err != nil && a.begun.Load() != a.flushed.Load() {
		a.owed = err
	}
	return err
}

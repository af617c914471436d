// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
)

// fencedDevice is a device that can be shut off: afterwards no request reaches it. Close waits
// for requests that were submitted before.
type fencedDevice struct {
	block.Device
	shut      atomic.Bool
	progress  *block.Progress
	flushes   *block.Progress // tracks flushes alone, since writes may complete while they hang
	discards  *block.Progress // tracks discards alone, for the same reason
	failures  failures
	pipelined atomic.Uint64 // operations that BeginOp has let through

	// beforeWrite is called before a batch that writes. It may block, or refuse the batch. It is
	// nil until the mount is prepared.
	beforeWrite func(g *fencedDevice, ops []block.Op) error
	// hasLease reports whether beforeWrite would allow a write at once. Without it BeginOp refuses
	// writes.
	hasLease func() bool

	// flushing is held during a flush and onFailedFlush. Otherwise a flush could succeed before the
	// failure of another one, which has lost its writes, has shut the device off.
	flushing syncs.Mutex
	// onFailedFlush ends the mount. It is nil until the mount is prepared.
	onFailedFlush func(err error)

	keeper        *reserve.Keeper // nil unless the volume is reserved
	confirmsReads bool            // the device has file data, and a keeper
}

func newFencedDevice(d block.Device) *fencedDevice {
	return &fencedDevice{
		Device: d, progress: block.NewProgress(d), flushes: block.NewProgress(d), discards: block.NewProgress(d),
	}
}

// Do refuses all operations once the device is shut off. The operations of a batch are all reads
// or all writes.
func (g *fencedDevice) Do(ops []block.Op) error {
	if g.beforeWrite != nil && len(ops) > 0 && ops[0].Write {
		if err := g.beforeWrite(g, ops); err != nil {
			return refuse(ops, err)
		}
	}
	if g.shut.Load() {
		return refuse(ops, block.ErrShut)
	}
	write := len(ops) > 0 && ops[0].Write
	g.progress.Begin(write)
	err := g.Device.Do(ops)
	g.keeper.NoteError(err)
	if !write && g.confirmsReads && !g.keeper.ConfirmRead() {
		err = refuse(ops, block.ErrShut)
	}
	g.progress.End(write, err)
	g.failures.of(write).note(err != nil)
	return err
}

// BeginOp implements [block.Submitter]. It leaves to Do what that would hold back or refuse.
func (g *fencedDevice) BeginOp(op *block.Op) (fd int, ok bool) {
	if op.Write && (g.hasLease == nil || !g.hasLease()) || g.shut.Load() {
		return 0, false
	}
	if !op.Write && g.confirmsReads && !g.keeper.HasReadLease() {
		return 0, false
	}
	if fd, ok = block.BeginOp(g.Device, op); ok {
		g.progress.Begin(op.Write)
		g.pipelined.Add(1)
	}
	return fd, ok
}

// EndOp implements [block.Submitter].
func (g *fencedDevice) EndOp(op *block.Op) {
	if errors.Is(op.Err, syscall.EINVAL) { // the memory of an application is not aligned; Do will follow
		g.progress.Cancel(op.Write)
	} else {
		g.progress.End(op.Write, op.Err)
		g.failures.of(op.Write).note(op.Err != nil)
	}
	g.keeper.NoteError(op.Err)
	block.EndOp(g.Device, op)
}

// CheckZeroCopy returns why the data device cannot transfer the pages of applications, or nil.
func (m *Mount) CheckZeroCopy() error {
	g := m.dev.data
	if g.confirmsReads { // an application would have the data before the confirmation
		return errors.New("the volume is fenced by reservations")
	}
	op := block.Op{Buf: block.AlignedBuf(format.SmallSize)}
	defer block.FreeBuf(op.Buf)
	if _, ok := block.BeginOp(g.Device, &op); !ok {
		return errors.New("the data device takes no direct operations without blocking")
	}
	block.EndOp(g.Device, &op)
	return nil
}

func refuse(ops []block.Op, err error) error {
	for i := range ops {
		ops[i].Err = err
	}
	return err
}

// Stalled implements [block.Staller].
func (g *fencedDevice) Stalled() time.Duration {
	return max(g.progress.Stalled(), g.flushes.Stalled(), g.discards.Stalled(), g.failures.longest())
}

// Resize makes the present size of the device usable and returns it, in bytes. The server calls
// it when it is asked to grow the volume.
func (g *fencedDevice) Resize() (int64, error) {
	if r, ok := g.Device.(block.Resizer); ok {
		return r.Resize()
	}
	return g.Device.Size(), nil
}

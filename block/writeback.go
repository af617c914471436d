// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

const (
	chunkBlocks = 1 << (chunkShift - format.SmallShift)
	startBlocks = chunkBlocks      // the number of dirty blocks at which background writeback starts
	limitBlocks = 32 * chunkBlocks // the number of dirty blocks at which writers wait for writeback
)

// Writeback is a [Device] with a write-back cache of 4 KiB blocks. [Writeback.Buffer] copies writes
// to memory. They reach the device as runs of neighbours: in the background from 1 MiB on, and at
// the latest in Flush. Do reads dirty blocks from memory and writes through. The cache holds about
// 32 MiB at most, and no memory while it is clean.
//
// New blocks go into one batch, while earlier batches are written side by side. A device may
// reorder such writes, so a batch does not start while an earlier one has any of its blocks.
//
// Dirty blocks are never dropped because of an error: metadata that is about to be committed refers
// to them. Flush fails until they are written, and meanwhile Buffer writes through, so that its
// callers see the device's errors.
//
// A failed flush is final, see [Device]. So Flush sends none to the device unless a write needs it,
// and a mount that has nothing to lose outlasts a device that fails all requests for a while.
//
// Callers must order a Buffer and other accesses to the same block.
type Writeback struct {
	Device
	dirty atomic.Bool // a batch has blocks

	written atomic.Uint64 // counts the successful writes to the device
	flushed atomic.Uint64 // the value of written before a flush that has succeeded

	mu       sync.Mutex
	changed  sync.Cond // the write of a batch has ended
	*batches           // guarded by mu

	recent recent
	ahead  ahead
}

// batches are the blocks of a [Writeback].
type batches struct {
	filling *dirtyBatch   // takes new blocks
	started []*dirtyBatch // being written, or failed, oldest first; their blocks do not change
	spare   []*dirtyBatch // empty
}

// NewWriteback returns d with an empty cache.
func NewWriteback(d Device) *Writeback {
	w := &Writeback{Device: d, batches: &batches{filling: newDirtyBatch()}}
	w.changed.L = &w.mu
	w.recent.logged = make(map[int64]bool)
	return w
}

// ExpectWrites makes the next Flush reach the device, for writes that have not passed w, such as
// those of an earlier daemon.
func (w *Writeback) ExpectWrites() {
	w.written.Add(1)
	w.recent.isPartial.Store(true)
}

// pass performs operations on the device.
func (w *Writeback) pass(ops []Op) error {
	err := w.Device.Do(ops)
	if slices.ContainsFunc(ops, hasWritten) {
		w.written.Add(1)
	}
	return err
}

func isWrite(op Op) bool    { return op.Write }
func hasWritten(op Op) bool { return op.Write && op.Err == nil }

// Buffer is Do for writes that need not reach the device before the next Flush. It waits while the
// cache is full.
func (w *Writeback) Buffer(ops []Op) error {
	for i := range ops {
		if CheckOp(&ops[i], w.Size()) != nil { // it would fail each Flush
			return w.Do(ops)
		}
	}
	w.mu.Lock()
	for w.sizeLocked() >= limitBlocks && !w.hasFailedLocked() {
		w.changed.Wait()
	}
	if w.hasFailedLocked() {
		w.mu.Unlock()
		return w.Do(ops)
	}
	defer w.mu.Unlock()
	w.dirty.Store(true)
	for i := range ops {
		op := &ops[i]
		for at := 0; at < len(op.Buf); at += format.SmallSize {
			copy(w.addLocked(op.Off+int64(at)), op.Buf[at:])
		}
		op.Err = nil
	}
	w.ahead.forget(ops...)
	w.startLocked()
	return nil
}

// addLocked returns the memory for new contents of the block at off.
func (w *Writeback) addLocked(off int64) []byte {
	for _, b := range w.started {
		if b.blocks[off] != nil {
			b.isRewritten = true
		}
	}
	w.recent.addLocked(off)
	return w.filling.add(off)
}

// sizeLocked returns the number of blocks in all batches.
func (w *Writeback) sizeLocked() int {
	n := len(w.filling.blocks)
	for _, b := range w.started {
		n += len(b.blocks)
	}
	return n
}

func (w *Writeback) hasFailedLocked() bool {
	return slices.ContainsFunc(w.started, func(b *dirtyBatch) bool { return b.hasFailed })
}

// mayStartLocked reports whether the batch that fills can be written beside the others.
func (w *Writeback) mayStartLocked() bool {
	return !slices.ContainsFunc(w.started, func(b *dirtyBatch) bool { return b.isRewritten || b.hasFailed })
}

// startLocked starts writeback in the background if there is enough to write. Each further batch in
// flight has to be larger, so that a device that falls behind gets few and long runs.
func (w *Writeback) startLocked() {
	isEnough := len(w.filling.blocks) >= startBlocks*(len(w.started)+1)
	if isEnough && w.mayStartLocked() {
		b := w.sealLocked()
		go func() { _ = w.write(b) }() // Flush tries again, and reports it
	}
}

// sealLocked returns the batch that fills, which the caller has to write, and begins the next one.
func (w *Writeback) sealLocked() *dirtyBatch {
	b := w.filling
	w.started = append(w.started, b)
	if n := len(w.spare); n > 0 {
		w.filling = w.spare[n-1]
		w.spare = w.spare[:n-1]
	} else {
		w.filling = newDirtyBatch()
	}
	w.filling.number = b.number + 1
	return b
}

// write writes a batch that has started, and takes it out of the cache unless that fails.
func (w *Writeback) write(b *dirtyBatch) error {
	err := w.pass(b.runs())
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.changed.Broadcast()
	b.isWaiting = err != nil
	b.hasFailed = err != nil
	if err != nil {
		return err
	}
	w.started = slices.DeleteFunc(w.started, func(other *dirtyBatch) bool { return other == b })
	b.reset()
	w.spare = append(w.spare, b)
	w.dirty.Store(w.sizeLocked() > 0)
	w.startLocked()
	return nil
}

// drain writes the blocks that are dirty now.
func (w *Writeback) drain() error {
	w.mu.Lock()
	end := w.filling.number
	if len(w.filling.blocks) > 0 {
		end++
	}
	w.mu.Unlock()
	for b := w.nextBefore(end); b != nil; b = w.nextBefore(end) {
		if err := w.write(b); err != nil {
			return err
		}
	}
	return nil
}

// nextBefore returns a batch that the caller has to write: one that has failed, or one with a
// number below end. It waits while other goroutines write such batches, and returns nil when none
// is left.
func (w *Writeback) nextBefore(end uint64) *dirtyBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		for _, b := range w.started {
			if b.isWaiting {
				b.isWaiting = false
				return b
			}
		}
		isFillingDue := w.filling.number < end
		if isFillingDue && w.mayStartLocked() {
			return w.sealLocked()
		}
		isWritingDue := len(w.started) > 0 && w.started[0].number < end
		if !isFillingDue && !isWritingDue {
			return nil
		}
		w.changed.Wait()
	}
}

// Flush writes all dirty blocks and flushes the device unless all its writes are durable.
func (w *Writeback) Flush() error {
	if err := w.drain(); err != nil {
		return err
	}
	written := w.written.Load()
	if w.flushed.Load() == written {
		return nil
	}
	if err := w.Device.Flush(); err != nil {
		return err
	}
	w.flushed.Store(written) // a smaller number than another caller's only costs one more flush
	return nil
}

// Do implements [Device].
func (w *Writeback) Do(ops []Op) error {
	if slices.ContainsFunc(ops, isWrite) {
		defer w.recent.isPartial.Store(true)
		defer w.ahead.forget(ops...)
	}
	if !w.Overlaps(ops) {
		return w.pass(ops)
	}
	for i := range ops {
		switch op := &ops[i]; {
		case !op.Write && CheckOp(op, w.Size()) == nil:
			op.Err = w.read(op)
		default:
			if op.Err = w.drain(); op.Err == nil { // without the drain, older data would arrive later
				_ = w.pass(ops[i : i+1]) // the operation keeps its error
			}
		}
	}
	return firstError(ops)
}

// Overlaps reports whether any of the operations touches a dirty block. If not, they may go to the
// device directly.
func (w *Writeback) Overlaps(ops []Op) bool {
	if !w.dirty.Load() {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range ops {
		for at := 0; at < len(ops[i].Buf); at += format.SmallSize {
			if w.findLocked(ops[i].Off+int64(at)) != nil {
				return true
			}
		}
	}
	return false
}

// read copies the dirty blocks of op, then reads the others. In the other order a block could be
// written and leave the cache in between.
func (w *Writeback) read(op *Op) error {
	var rest []Op
	w.mu.Lock()
	for at := 0; at < len(op.Buf); at += format.SmallSize {
		off, buf := op.Off+int64(at), op.Buf[at:at+format.SmallSize]
		if b := w.findLocked(off); b != nil {
			copy(buf, b)
		} else {
			rest = appendRun(rest, Op{Off: off, Buf: buf})
		}
	}
	w.mu.Unlock()
	if len(rest) == 0 {
		return nil
	}
	return w.Device.Do(rest)
}

// findLocked returns the newest contents of the block at off, or nil if it is clean.
func (w *Writeback) findLocked(off int64) []byte {
	if buf := w.filling.blocks[off]; buf != nil {
		return buf
	}
	for _, b := range w.started {
		if buf := b.blocks[off]; buf != nil {
			return buf
		}
	}
	return nil
}

// Discard waits for writeback that is under way and drops what is still dirty, as a crash would.
func (w *Writeback) Discard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.filling.reset()
	for slices.ContainsFunc(w.started, func(b *dirtyBatch) bool { return !b.isWaiting }) {
		w.changed.Wait()
	}
	for _, b := range w.started {
		b.reset()
	}
	w.started = nil
	w.dirty.Store(false)
}

// Resize implements [Resizer].
func (w *Writeback) Resize() (int64, error) {
	if r, ok := w.Device.(Resizer); ok {
		return r.Resize()
	}
	return w.Size(), nil
}

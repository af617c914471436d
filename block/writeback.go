// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

const (
	chunkBlocks = 1 << (chunkShift - format.SmallShift)
	startBlocks = chunkBlocks     // the number of dirty blocks at which background writeback starts
	limitBlocks = 8 * chunkBlocks // the number of dirty blocks at which writers wait for writeback
)

// Writeback is a [Device] with a write-back cache of 4 KiB blocks. [Writeback.Buffer] copies writes
// to memory. They reach the device as runs of neighbours: in the background from 1 MiB on, and at
// the latest in Flush. Do reads dirty blocks from memory and writes through. The cache holds two
// batches of about 8 MiB at most, one that fills and one that is written, and no memory while it is
// clean.
//
// Dirty blocks are never dropped because of an error: metadata that is about to be committed refers
// to them. Flush fails until they are written, and meanwhile Buffer writes through, so that its
// callers see the device's errors.
//
// Callers must order a Buffer and other accesses to the same block.
type Writeback struct {
	Device
	dirty atomic.Bool // a batch has blocks

	mu      sync.Mutex
	changed sync.Cond   // a write of older began or ended
	newer   *dirtyBatch // takes new blocks; guarded by mu
	older   *dirtyBatch // being written, or failed; its blocks do not change; guarded by mu
	writing bool        // a goroutine writes older; guarded by mu
	failed  bool        // the last write of older failed; guarded by mu
	started bool        // writeLoop runs; guarded by mu
	written uint64      // batches so far; guarded by mu
}

// NewWriteback returns d with an empty cache.
func NewWriteback(d Device) *Writeback {
	w := &Writeback{Device: d, newer: newDirtyBatch(), older: newDirtyBatch()}
	w.changed.L = &w.mu
	return w
}

// Buffer is Do for writes that need not reach the device before the next Flush. It waits while the
// cache is full.
func (w *Writeback) Buffer(ops []Op) error {
	for i := range ops {
		if CheckOp(&ops[i], w.Size()) != nil { // it would fail each Flush
			return w.Do(ops)
		}
	}
	w.mu.Lock()
	for len(w.newer.blocks) >= limitBlocks && !w.failed {
		w.startLocked()
		w.changed.Wait()
	}
	if w.failed {
		w.mu.Unlock()
		return w.Do(ops)
	}
	defer w.mu.Unlock()
	w.dirty.Store(true)
	for i := range ops {
		op := &ops[i]
		for at := 0; at < len(op.Buf); at += format.SmallSize {
			copy(w.newer.add(op.Off+int64(at)), op.Buf[at:])
		}
		op.Err = nil
	}
	w.startLocked()
	return nil
}

// startLocked starts writeback in the background if there is enough to write.
func (w *Writeback) startLocked() {
	if !w.started && len(w.newer.blocks) >= startBlocks {
		w.started = true
		go w.writeLoop()
	}
}

func (w *Writeback) writeLoop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.failed && len(w.newer.blocks) >= startBlocks {
		_ = w.stepLocked() // Flush tries again, and reports it
	}
	w.started = false
	w.changed.Broadcast()
}

// stepLocked writes the oldest batch, or waits for the goroutine that does. It unlocks mu
// meanwhile.
func (w *Writeback) stepLocked() error {
	if w.writing {
		w.changed.Wait()
		return nil
	}
	if !w.failed {
		w.newer, w.older = w.older, w.newer
		w.changed.Broadcast()
	}
	w.writing = true
	b := w.older
	ops := b.runs()
	w.mu.Unlock()
	err := w.Device.Do(ops)
	w.mu.Lock()
	if w.writing, w.failed = false, err != nil; err == nil {
		b.reset()
		w.written++
		w.dirty.Store(len(w.newer.blocks) > 0)
	}
	w.changed.Broadcast()
	return err
}

// drain writes the blocks that are dirty now.
func (w *Writeback) drain() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	goal := w.written + uint64(min(len(w.older.blocks), 1)+min(len(w.newer.blocks), 1))
	for w.written < goal {
		if err := w.stepLocked(); err != nil {
			return err
		}
	}
	return nil
}

// Flush writes all dirty blocks and flushes the device.
func (w *Writeback) Flush() error {
	if err := w.drain(); err != nil {
		return err
	}
	return w.Device.Flush()
}

// Do implements [Device].
func (w *Writeback) Do(ops []Op) error {
	if !w.Overlaps(ops) {
		return w.Device.Do(ops)
	}
	for i := range ops {
		switch op := &ops[i]; {
		case !op.Write && CheckOp(op, w.Size()) == nil:
			op.Err = w.read(op)
		default:
			if op.Err = w.drain(); op.Err == nil { // without the drain, older data would arrive later
				_ = w.Device.Do(ops[i : i+1]) // the operation keeps its error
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
	if b := w.newer.blocks[off]; b != nil {
		return b
	}
	return w.older.blocks[off]
}

// Discard waits for writeback that is under way and drops what is still dirty, as a crash would.
func (w *Writeback) Discard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.writing || w.started {
		w.changed.Wait()
	}
	w.newer.reset()
	w.older.reset()
	w.dirty.Store(false)
}

// Resize implements [Resizer].
func (w *Writeback) Resize() (int64, error) {
	if r, ok := w.Device.(Resizer); ok {
		return r.Resize()
	}
	return w.Size(), nil
}

// dirtyBatch is dirty blocks, in memory in the order of their first write. So a file that is
// written from its start, and files that get blocks one behind the other, are neighbours in memory
// as on the device.
type dirtyBatch struct {
	blocks map[int64][]byte // keyed by offset
	chunks [][]byte
	ops    []Op // the same blocks as runs
}

func newDirtyBatch() *dirtyBatch { return &dirtyBatch{blocks: make(map[int64][]byte)} }

// add returns the memory of the block at off.
func (b *dirtyBatch) add(off int64) []byte {
	if buf := b.blocks[off]; buf != nil {
		return buf
	}
	i := len(b.blocks) % chunkBlocks
	if i == 0 {
		b.chunks = append(b.chunks, AlignedBuf(1<<chunkShift))
	}
	buf := b.chunks[len(b.chunks)-1][i*format.SmallSize:][:format.SmallSize]
	b.blocks[off] = buf
	b.ops = appendRun(b.ops, Op{Write: true, Off: off, Buf: buf})
	return buf
}

// runs returns the writes of the batch in the order of the device, in which the kernel merges
// neighbours.
func (b *dirtyBatch) runs() []Op {
	slices.SortFunc(b.ops, func(x, y Op) int { return cmp.Compare(x.Off, y.Off) })
	return b.ops
}

func (b *dirtyBatch) reset() {
	for _, c := range b.chunks {
		FreeBuf(c)
	}
	clear(b.blocks)
	b.chunks, b.ops = b.chunks[:0], b.ops[:0]
}

// appendRun appends op to ops, as a part of the last one if it follows that on the device and in
// memory.
func appendRun(ops []Op, op Op) []Op {
	if len(ops) > 0 {
		last := &ops[len(ops)-1]
		if n := len(last.Buf); last.Off+int64(n) == op.Off && cap(last.Buf) > n && &last.Buf[:n+1][n] == &op.Buf[0] {
			last.Buf = last.Buf[:n+len(op.Buf)]
			return ops
		}
	}
	return append(ops, op)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"cmp"
	"slices"

	"scoutfs/format"
)

// dirtyBatch is dirty blocks, in memory in the order of their first write. So a file that is
// written from its start, and files that get blocks one behind the other, are neighbours in memory
// as on the device.
type dirtyBatch struct {
	blocks map[int64][]byte // keyed by offset
	chunks [][]byte
	ops    []Op   // the same blocks as runs
	number uint64 // rises from batch to batch

	// The mutex of the [Writeback] guards these.
	isRewritten bool // the batch that fills has newer contents for one of the blocks
	hasFailed   bool // the last write that has ended has failed
	isWaiting   bool // it has failed, and no goroutine is writing it again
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
	b.chunks = b.chunks[:0]
	b.ops = b.ops[:0]
	b.isRewritten = false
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

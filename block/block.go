// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"sync/atomic"

	"scoutfs/base/invariants"
	"scoutfs/format"
)

// Block is one version of one metadata block in memory. A [Cache] or [Writer] returns
// it pinned; the caller must Release it.
type Block struct {
	c    *Cache
	ref  format.BlockRef
	kind *Kind
	buf  []byte

	refs  atomic.Int32 // one reference for the index and one for each pin; at 0 the frame is free
	used  atomic.Bool  // found in the index since the clock's hand passed
	owner atomic.Pointer[Writer]

	partial   atomic.Bool // kind.Full has not verified it yet
	optional  bool        // it was read ahead
	untouched atomic.Bool // it was read ahead, and no caller has asked for it since

	ready  atomic.Bool   // loaded is closed
	loaded chan struct{} // nil for blocks that were made here
	err    error         // valid after loaded is closed

	pos int // the index in the clock's ring, or -1; guarded by clock.mu
}

// Bytes is the block's 64 KiB. They are valid while the block is pinned. Only
// the owner of the writer in which the block is dirty may change them.
func (b *Block) Bytes() []byte {
	if invariants.Enabled && b.refs.Load() <= 0 { // the arguments of a check that passes cost time
		invariants.Check(false, "Bytes of block %d after its release", b.ref.Blkno)
	}
	return b.buf
}

// Ref names the block's version.
func (b *Block) Ref() format.BlockRef { return b.ref }

// Blkno is the block's number, in units of 64 KiB.
func (b *Block) Blkno() format.Blkno { return b.ref.Blkno }

// Retain pins the block once more. The caller must have it pinned already.
func (b *Block) Retain() {
	if b.refs.Add(1) <= 1 {
		invariants.Check(false, "Retain of block %d that is not pinned", b.ref.Blkno)
	}
}

// Release gives up one pin.
func (b *Block) Release() {
	n := b.refs.Add(-1)
	if n < 0 {
		invariants.Check(false, "Release of block %d that is not pinned", b.ref.Blkno)
	}
	if n == 0 {
		b.free()
		return
	}
	if n == 1 && b.c.overBudget() && b.owner.Load() == nil {
		b.c.shrink()
	}
}

// free gives the frame of a block without references back.
func (b *Block) free() {
	buf := b.buf
	b.buf = nil
	b.c.frames.put(buf)
	b.c.events.BlockCacheFree.Add(1)
}

// newBlock returns a block with the references of the index and of the caller.
func newBlock(c *Cache, ref format.BlockRef, k *Kind) *Block {
	b := &Block{c: c, ref: ref, kind: k, buf: c.alloc(), pos: -1}
	b.refs.Store(2)
	return b
}

// newLoading returns a block whose contents are still to be read.
func newLoading(c *Cache, ref format.BlockRef, k *Kind) *Block {
	b := newBlock(c, ref, k)
	b.loaded = make(chan struct{})
	b.partial.Store(k.Full != nil)
	return b
}

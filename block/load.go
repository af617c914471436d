// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"

	"scoutfs/format"
)

// load reads blocks that the caller has put into the index, in one batch, and
// wakes the callers that wait for them. Each block's err has its result.
func (c *Cache) load(blocks ...*Block) {
	if len(blocks) == 0 {
		return
	}
	ops := make([]Op, len(blocks))
	for i, b := range blocks {
		ops[i] = Op{Off: blockOff(b.ref.Blkno), Buf: b.buf}
	}
	_ = c.dev.Do(ops) // each block has its own error
	for i, b := range blocks {
		if ops[i].Err != nil && !b.optional {
			c.events.BlockCacheEndIOError.Add(1)
		}
		c.finish(b, ops[i].Err)
	}
}

// finish verifies b after a read and publishes it.
func (c *Cache) finish(b *Block, err error) {
	if err == nil {
		err = c.verify(b)
	}
	b.err = err
	if err != nil {
		c.remove(b)
	}
	b.ready.Store(true)
	close(b.loaded)
}

// verify checks the bytes of b against its reference and kind.
func (c *Cache) verify(b *Block) error {
	reason := c.mismatch(b)
	if reason != "" && !b.optional { // a write that was in flight may have torn it
		if err := ReadAt(c.dev, b.buf, blockOff(b.ref.Blkno)); err != nil {
			c.events.BlockCacheEndIOError.Add(1)
			return err
		}
		reason = c.mismatch(b)
	}
	if reason != "" {
		return &format.StaleError{Device: c.dev.Name(), Ref: b.ref, Reason: reason}
	}
	return c.verifyAs(b, b.kind)
}

func (c *Cache) verifyAs(b *Block, k *Kind) error {
	if k.Verify == nil {
		return nil
	}
	if err := k.Verify(b.buf); err != nil {
		return c.corrupt(b.ref, err.Error())
	}
	return nil
}

// verifyFully checks all of a pinned block that was verified in part, and takes it out of the
// index if it is damaged. Several callers may do so at once.
func (c *Cache) verifyFully(b *Block) error {
	if err := c.verifyAs(b, b.kind.Full); err != nil {
		c.remove(b)
		return err
	}
	b.partial.Store(false)
	return nil
}

// mismatch describes how b's header differs from its reference and kind, or returns "".
// See doc/reference/format.md#block-references.
func (c *Cache) mismatch(b *Block) string {
	h := format.Overlay[format.BlockHeader](b.buf)
	switch {
	case h.Magic != b.kind.Magic:
		return fmt.Sprintf("magic %08x, expected %08x (%v)", uint32(h.Magic), uint32(b.kind.Magic), b.kind.Magic)
	case h.Fsid != c.o.Fsid:
		return fmt.Sprintf("fsid %016x, expected %016x", h.Fsid, c.o.Fsid)
	case h.Blkno != b.ref.Blkno:
		return fmt.Sprintf("header says block %d", h.Blkno)
	case h.Seq != b.ref.Seq:
		return fmt.Sprintf("header says seq %016x", h.Seq)
	}
	if crc := format.Checksum(b.buf); crc != h.CRC {
		return fmt.Sprintf("crc %08x, calculated %08x", h.CRC, crc)
	}
	return ""
}

// blockOff is where a metadata block lies, in bytes.
func blockOff(b format.Blkno) int64 { return int64(b) << format.LargeShift }

// countError counts a read of a block of kind k that ends with err.
func (c *Cache) countError(err error, k *Kind) error {
	switch err.(type) {
	case *format.StaleError:
		c.stats.stale.Add(1)
		c.countStale(k)
	case *format.CorruptError:
		c.stats.corrupt.Add(1)
	}
	return err
}

func (c *Cache) countStale(k *Kind) {
	switch k.Magic {
	case format.MagicBtree:
		c.events.BtreeStaleRead.Add(1)
	case format.MagicBloom:
		c.events.ForestBloomStale.Add(1)
	case format.MagicAllocList:
		c.events.AllocStaleListBlock.Add(1)
	}
}

// do carries out writes of blocks, and counts those that fail.
func (c *Cache) do(ops []Op) error {
	err := c.dev.Do(ops)
	for i := 0; err != nil && i < len(ops); i++ {
		if ops[i].Err != nil {
			c.events.BlockCacheEndIOError.Add(1)
		}
	}
	return err
}

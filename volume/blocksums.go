// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"sync"

	"scoutfs/block"
	"scoutfs/format"
)

// A checksum covers a chunk, so a database that fills the page cache in random order would read
// each chunk once for each of its pages. The mount therefore remembers a checksum for each block of
// a chunk that it has found right. These sums belong to the checksum of the chunk, and so need
// neither a lock nor an invalidation.

// knownChunks is the number of chunks whose blocks have sums. They take 2.4 MiB for 2 GiB of data.
const knownChunks = 1 << 14

// chunkID names the contents of a chunk.
type chunkID struct {
	ino   format.Ino
	first uint64 // the number of its first block in the file
	sum   uint32
}

type blockSums [chunkBlocks]uint32

// blockSumCache keeps the sums of each chunk until another chunk takes their slot.
type blockSumCache struct {
	mu    sync.Mutex
	slots []blockSumSlot // nil until the first use; guarded by mu
}

type blockSumSlot struct {
	id   chunkID
	sums blockSums
}

// slotLocked gives the chunks of a file consecutive slots.
func (c *blockSumCache) slotLocked(id chunkID) *blockSumSlot {
	if c.slots == nil {
		c.slots = make([]blockSumSlot, knownChunks)
	}
	start := uint64(id.ino) * 0x9e3779b97f4a7c15 >> 32
	return &c.slots[(start+id.first/chunkBlocks)%knownChunks]
}

func (c *blockSumCache) get(id chunkID) (sums blockSums, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	slot := c.slotLocked(id)
	return slot.sums, slot.id == id
}

func (c *blockSumCache) put(id chunkID, sums blockSums) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.slotLocked(id) = blockSumSlot{id, sums}
}

func sumBlocks(data []byte) (sums blockSums) {
	for i := range len(data) >> format.SmallShift {
		sums[i] = format.ChunkSum(0, data[i<<format.SmallShift:][:format.SmallSize])
	}
	return sums
}

// readFewPages is readChecked for less data than a chunk has, which may still lie in two chunks.
func (o *op) readFewPages(s *inodeEdit, first, end uint64, buf []byte) error {
	border := min(first-first%chunkBlocks+chunkBlocks, end)
	n := (border - first) << format.SmallShift
	if err := o.readPartOfChunk(s, first, border, buf[:n]); err != nil || border == end {
		return err
	}
	o.expected[0] = o.expected[1]
	return o.readPartOfChunk(s, border, end, buf[n:])
}

// readPartOfChunk reads the rest of the chunk only the first time. The comparison of the whole
// chunk also deals with each failure.
func (o *op) readPartOfChunk(s *inodeEdit, first, end uint64, buf []byte) error {
	if err := o.skipPartlyOffline(s, first, end); err != nil {
		return err
	}
	id := chunkID{ino: s.ino, first: first - first%chunkBlocks, sum: o.expected[0]}
	if id.sum == 0 {
		return o.readChecked(s, first, end, buf)
	}
	if known, ok := o.v.blockSums.get(id); ok {
		o.ops = o.ops[:0]
		if err := o.addReads(s.lk, s.ino, first, end, buf); err != nil {
			return err
		}
		err := o.doOps()
		got := sumBlocks(buf)
		if err == nil && slices.Equal(got[:end-first], known[first-id.first:end-id.first]) {
			return nil
		}
	}
	chunkEnd := min(id.first+chunkBlocks, blocksOf(s.in.Size))
	whole := block.AlignedBuf(int(chunkEnd-id.first) << format.SmallShift)
	defer block.FreeBuf(whole)
	if err := o.readChecked(s, id.first, chunkEnd, whole); err != nil {
		return err
	}
	o.v.blockSums.put(id, sumBlocks(whole))
	copy(buf, whole[(first-id.first)<<format.SmallShift:])
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"sync"

	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Two kinds of calls wait for a few blocks at a time: the read of a small file, and the write of a
// part of a block. When such calls keep coming near each other, the mount reads their surroundings
// in one batch. The blocks belong to the lock of the inode's group. Only written extents are read,
// so nothing is recalled. See doc/reference/semantics.md#reading-neighbours.
const (
	spanFiles    = 128       // inodes whose small files are read together
	maxSmallFile = 128 << 10 // bytes
	maxSpanBytes = 4 << 20
	// A span is read at its spanMisses-th miss, if at most spanGap others lie between two of them.
	// Random reads of many files hardly ever do that.
	spanMisses = 3
	spanGap    = 4

	aroundBlocks = 256 // of a file, which are read at the second partial write among them
	// Writes may be far apart in a file that fits into memory, since each block is read only once.
	nearGap, smallFileGap = 2, 256
)

// misses counts the waits for the device in some places.
type misses struct {
	mu    sync.Mutex
	now   uint64    // counts all misses; guarded by mu
	slots [256]miss // guarded by mu
}

type miss struct {
	ino  format.Ino
	part uint64
	at   uint64 // the value of now at the last miss
	n    int
}

// note counts a miss in a part of what belongs to an inode, and reports whether that is the
// enough-th one, with at most gap other misses between any two.
func (m *misses) note(ino format.Ino, part, gap uint64, enough int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now++
	s := &m.slots[(uint64(stripeOf(ino))+part)%uint64(len(m.slots))]
	if s.ino != ino || s.part != part || m.now-s.at > gap+1 {
		*s = miss{ino: ino, part: part}
	}
	s.at = m.now
	s.n = (s.n + 1) % enough
	return s.n == 0
}

// smallRead is a file whose read may come from, or lead to, a batch of its neighbours.
type smallRead struct {
	lk  *lock.Lock // nil: the read is of another kind
	ino format.Ino
}

// isSmallRead reports whether a read fills the kernel's pages of a small file. Direct reads and
// those of the archiver always go to the device.
func (o *op) isSmallRead(in *format.Inode) bool {
	return o.kernel.Pages && in.Size <= maxSmallFile && o.c.Lent == nil && o.v.writeback != nil
}

// readWithNeighbours reports whether it has served the reads in o.ops.
func (o *op) readWithNeighbours(r smallRead) bool {
	cache, owner := o.v.writeback, group(r.ino)
	if cache.TakeAhead(owner, o.ops) {
		return true
	}
	first := r.ino - r.ino%spanFiles
	if cache.Overlaps(o.ops) || !o.v.fileMisses.note(first, 0, spanGap, spanMisses) {
		return false
	}
	// Programs tend to go upwards, so the files from this one on come first.
	var ranges []block.Range
	for i, blocks := format.Ino(0), uint64(0); i < spanFiles && blocks < maxSpanBytes>>format.SmallShift; i++ {
		var in format.Inode
		ino := first + (r.ino+i)%spanFiles
		if o.readInode(r.lk, ino, &in) == nil && isReg(&in) && in.Size <= maxSmallFile && in.OnlineBlocks > 0 {
			ranges = o.appendWritten(ranges, r.lk, ino, 0, blocksOf(in.Size))
			blocks += blocksOf(in.Size)
		}
	}
	o.v.m.DataReadNeighbours.Add(1)
	cache.ReadAhead(owner, ranges)
	return cache.TakeAhead(owner, o.ops)
}

// appendWritten appends the places of the written blocks [first, end) of a file. It stops at an
// error, which the read of those blocks reports.
func (o *op) appendWritten(ranges []block.Range, lk *lock.Lock, ino format.Ino, first, end uint64) []block.Range {
	for b := first; b < end; {
		e, err := o.nextExtent(o.v.engine, lk, ino, b)
		if err != nil || e.Iblock >= end {
			break
		}
		x := e.part(max(b, e.Iblock), min(e.end(), end))
		if x.written() && o.v.checkRange(&x) == nil {
			ranges = append(ranges, block.Range{Start: x.Blkno, Blocks: x.Blocks})
		}
		b = x.end()
	}
	return ranges
}

// readToComplete reads block b of a file, which lies at blkno, for a write of a part of it.
func (o *op) readToComplete(s *inodeEdit, b uint64, blkno format.Blkno, buf []byte) error {
	defer o.forgetOps()
	o.ops = append(o.ops[:0], block.Op{Off: int64(blkno) << format.SmallShift, Buf: buf})
	cache, owner, end := o.v.writeback, group(s.ino), blocksOf(s.in.Size)
	isAppend := b+1 == end
	if cache == nil || isAppend || cache.Overlaps(o.ops) {
		return o.v.data.Do(o.ops)
	}
	if cache.TakeAhead(owner, o.ops) {
		return nil
	}
	gap := uint64(nearGap)
	if s.in.Size <= block.MaxAhead {
		gap = smallFileGap
	}
	if o.v.blockMisses.note(s.ino, b/aroundBlocks, gap, 2) {
		first := b - b%aroundBlocks
		o.v.m.DataReadAround.Add(1)
		cache.ReadAhead(owner, o.appendWritten(nil, s.lk, s.ino, first, min(first+aroundBlocks, end)))
		if cache.TakeAhead(owner, o.ops) {
			return nil
		}
	}
	return o.v.data.Do(o.ops)
}

// dropAhead is for a group whose files may get blocks with data that this mount has not written.
func (v *Volume) dropAhead(grp uint64) {
	if v.writeback != nil {
		v.writeback.DropAhead(grp)
	}
}

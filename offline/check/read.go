// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"runtime"
	"sync"

	"scoutfs/block"
	"scoutfs/format"
)

// Blocks that are read at once: in one batch, and in total for one walk.
const (
	batchBlocks = 16
	aheadBlocks = 4 * batchBlocks
)

// readBlocks reads the metadata blocks of refs in one batch. A buffer is nil in the cases of
// [checker.readEach]. The caller frees the buffers.
func (c *checker) readBlocks(structure string, refs []format.BlockRef, magic format.Magic) [][]byte {
	bufs := make([][]byte, len(refs))
	c.readEach(structure, refs, magic, func(i int, buf []byte) { bufs[i] = buf })
	return bufs
}

// readEach reads the metadata blocks of refs in one batch, checks their headers and passes them
// to fn in parallel; fn owns the buffers. A buffer is nil if its block breaks rule 7, which is
// recorded, and for a null reference.
func (c *checker) readEach(structure string, refs []format.BlockRef, magic format.Magic, fn func(i int, buf []byte)) {
	ops := make([]block.Op, 0, len(refs))
	nrs := make([]int, len(refs)) // the index in ops, or -1 for a null reference
	for i, r := range refs {
		nrs[i] = -1
		if r == (format.BlockRef{}) {
			continue
		}
		if r.Blkno < format.FirstMetaBlkno || uint64(r.Blkno) >= c.total {
			c.err(7, place{structure: structure, block: r.Blkno},
				"outside the metadata device's blocks 2 to %d", c.total-1)
			continue
		}
		nrs[i] = len(ops)
		ops = append(ops, block.Op{Off: int64(r.Blkno) << format.LargeShift, Buf: block.AlignedBuf(format.LargeSize)})
	}
	if len(ops) > 0 {
		_ = c.meta.Do(ops) // each operation has its own error
	}
	c.step(uint64(len(ops)))
	c.parallel(len(refs), func(i int) {
		if nrs[i] < 0 {
			fn(i, nil)
			return
		}
		op, p := &ops[nrs[i]], place{structure: structure, block: refs[i].Blkno}
		if op.Err != nil {
			c.err(7, p, "cannot be read: %v", op.Err)
		} else if err := c.verifyHeader(op.Buf, refs[i], magic); err != nil {
			c.err(7, p, "%v", err)
		} else {
			fn(i, op.Buf)
			return
		}
		block.FreeBuf(op.Buf)
		fn(i, nil)
	})
}

// readBlock is readBlocks for one block.
func (c *checker) readBlock(structure string, ref format.BlockRef, magic format.Magic) []byte {
	return c.readBlocks(structure, []format.BlockRef{ref}, magic)[0]
}

func (c *checker) verifyHeader(b []byte, ref format.BlockRef, magic format.Magic) error {
	return format.VerifyHeader(b, format.BlockHeader{
		Magic: magic, Fsid: c.super.Hdr.Fsid, Seq: ref.Seq, Blkno: ref.Blkno,
	})
}

// parallel calls fn for 0..n-1 on as many processors as there are.
func (c *checker) parallel(n int, fn func(i int)) {
	workers := min(runtime.GOMAXPROCS(0), n)
	if workers <= 1 {
		for i := range n {
			fn(i)
		}
		return
	}
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := w; i < n; i += workers {
				fn(i)
			}
		})
	}
	wg.Wait()
}

// step counts n blocks that were read.
func (c *checker) step(n uint64) {
	done := c.reads.Add(n)
	if c.o.Progress == nil || n == 0 {
		return
	}
	if !c.progress.TryLock() {
		return
	}
	defer c.progress.Unlock()
	c.o.Progress(done, c.estimate.Load())
}

// setEstimate sets the number of blocks to read, once the free ones are known.
func (c *checker) setEstimate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	free := min(c.owners.free, c.total-2)
	c.estimate.Store(max(c.total-2-free, c.reads.Load()))
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// This file compares the data that is read with its checksums. badchunks.go deals with failures.

const chunkBlocks = format.ChunkSize >> format.SmallShift

var errMismatch = fmt.Errorf("the data does not have its checksum: %w", syscall.EIO)

// contradicts reports whether a table has another checksum for a chunk than its data has. A table
// has 0 for a chunk without a checksum, and therefore stores the checksum 0 as 1.
func contradicts(stored, computed uint32) bool { return stored != 0 && stored != max(computed, 1) }

// readChecked is readBlocks for blocks whose checksums are in o.sums. It fails with a
// [badChunkError] if a chunk is still bad when it is read again.
func (o *op) readChecked(s *inodeEdit, first, end uint64, buf []byte) error {
	if err := o.skipPartlyOffline(s, first, end); err != nil {
		return err
	}
	failure := o.compareChunks(s, first, end, buf, o.sums)
	if !errors.Is(failure, syscall.EIO) {
		return failure
	}
	o.v.m.DataCheckFailed.Add(1)
	var bad error
	for i, b := 0, first; b < end; i++ {
		next := min(b-b%chunkBlocks+chunkBlocks, end)
		part := buf[(b-first)<<format.SmallShift : (next-first)<<format.SmallShift]
		err := o.compareChunks(s, b, next, part, o.sums[i:])
		if errors.Is(err, syscall.EIO) {
			err = o.foundBad(s, b-b%chunkBlocks, err)
		}
		bad = cmp.Or(bad, err)
		b = next
	}
	if bad == nil {
		o.v.rare.Warn("reread", "the data device has failed a read or returned wrong bytes, but a second read was "+
			"right: check the device and its paths", "ino", s.ino, "offset", first<<format.SmallShift, "err", failure)
	}
	return bad
}

// skipPartlyOffline takes the chunks out of o.sums that have offline blocks beside those which are
// read.
func (o *op) skipPartlyOffline(s *inodeEdit, first, end uint64) error {
	for _, b := range [...]uint64{first, end - 1} {
		b -= b % chunkBlocks
		_, isOffline, err := o.firstOffline(s, b, b+chunkBlocks)
		if err != nil {
			return err
		}
		if isOffline {
			o.sums[b/chunkBlocks-first/chunkBlocks] = 0
		}
	}
	return nil
}

// compareChunks reads the blocks [first, end) straight into buf, and the rest of their first and
// last chunks into other memory, in one batch.
func (o *op) compareChunks(s *inodeEdit, first, end uint64, buf []byte, sums []uint32) error {
	from := first - first%chunkBlocks
	chunksEnd := (end + chunkBlocks - 1) / chunkBlocks * chunkBlocks
	to := min(chunksEnd, blocksOf(s.in.Size))
	parts := [3][]byte{1: buf}
	if from < first || end < to {
		rest := block.AlignedBuf(2 * format.ChunkSize)
		defer block.FreeBuf(rest)
		parts[0] = rest[:(first-from)<<format.SmallShift]
		parts[2] = rest[format.ChunkSize:][:(to-end)<<format.SmallShift]
	}
	o.ops = o.ops[:0]
	for i, b := range [...]uint64{from, first, end} {
		if err := o.addReads(s.lk, s.ino, b, b+uint64(len(parts[i]))>>format.SmallShift, parts[i]); err != nil {
			return err
		}
	}
	if err := o.doOps(); err != nil {
		return err
	}
	pos, sum := from<<format.SmallShift, uint32(0)
	for _, part := range parts {
		for len(part) > 0 && pos < s.in.Size {
			n := min(uint64(len(part)), format.ChunkSize-pos%format.ChunkSize, s.in.Size-pos)
			sum = format.ChunkSum(sum, part[:n])
			part, pos = part[n:], pos+n
			if pos%format.ChunkSize != 0 && pos < s.in.Size {
				continue
			}
			if contradicts(sums[0], sum) {
				return errMismatch
			}
			sums, sum = sums[1:], 0
		}
	}
	o.v.bad.forget(s.ino, from<<format.SmallShift, pos)
	return nil
}

// checkBlocks compares the chunks with the blocks [first, end) of a file with their checksums, and
// reports whether they have any.
func (o *op) checkBlocks(s *inodeEdit, first, end uint64) (isChecked bool, err error) {
	isChecked, err = o.loadSums(s, first<<format.SmallShift, end<<format.SmallShift)
	if !isChecked {
		return false, err
	}
	buf := block.AlignedBuf(int(end-first) << format.SmallShift)
	defer block.FreeBuf(buf)
	return true, o.readChecked(s, first, end, buf)
}

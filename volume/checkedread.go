// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// This file compares the data that is read with its checksums. badchunks.go deals with failures.

const chunkBlocks = format.ChunkSize >> format.SmallShift

var errMismatch = fmt.Errorf("the data does not have its checksum: %w", syscall.EIO)

// readChecks says which chunks the reads of a call compare with their checksums.
type readChecks uint8

const (
	usualChecks readChecks = iota // see [op.loadSums]
	allChecks
	noChecks
)

// loadSums sets o.expected to the stored checksums of the chunks with the blocks [first, end) of a
// file, and reports whether there is any. A small read would pay for its whole chunk. So until the
// archiver has read the file, it gets only those of the chunks that it covers, unless it is the
// start of a program's way through the page cache. Bad chunks must stay bad, however, since the
// kernel repeats a failed readahead with single pages.
func (o *op) loadSums(s *inodeEdit, first, end uint64, mayWait bool) (found bool, _ error) {
	f := &o.sums
	if o.checks == noChecks || !f.load(o, s, mayWait) {
		return false, f.takeError()
	}
	isSmall := o.checks == usualChecks && end-first < chunkBlocks && !(o.kernel.Pages && first == 0)
	skipsParts := isSmall && f.firstCopied() == 0 && !o.v.bad.hasAny(s.ino)
	off, stop := first<<format.SmallShift, min(end<<format.SmallShift, f.size)
	o.expected = o.expected[:0]
	for at := chunkStart(off); at < end<<format.SmallShift; at += format.ChunkSize {
		stored := uint32(0)
		if !skipsParts || off <= at && at+f.lengthOf(at) <= stop {
			stored = f.at(at)
		}
		o.expected = append(o.expected, stored)
		found = found || stored != 0
	}
	return found && f.err == nil, f.takeError()
}

// contradicts reports whether a chunk has another stored checksum than its data has.
func contradicts(stored, computed uint32) bool {
	return stored != 0 && stored != format.Stored(computed)
}

// sumUncached is [format.ChunkSum] for bytes that a device has just stored. In larger pieces,
// package crc32 reads three streams that are too far apart for the CPU to fetch them ahead.
func sumUncached(sum uint32, b []byte) uint32 {
	for piece := range slices.Chunk(b, 2016) {
		sum = format.ChunkSum(sum, piece)
	}
	return sum
}

// matchesSums reports whether data that begins with a chunk has the checksums of o.expected.
func (o *op) matchesSums(data []byte) bool {
	for _, stored := range o.expected {
		n := min(len(data), format.ChunkSize)
		if stored != 0 && contradicts(stored, sumUncached(0, data[:n])) {
			return false
		}
		data = data[n:]
	}
	return true
}

// isInDoubt reports whether the chunk with a block may have been overwritten by a mount that has
// died before it could commit that. Only a mismatch is worth this question.
func (o *op) isInDoubt(s *inodeEdit, b uint64) (bool, error) {
	o.v.doubt.refresh(o.v.log)
	f := &o.sums
	f.load(o, s, true)
	f.settleOpen()
	return f.at(b<<format.SmallShift) == 0 && f.err == nil, f.takeError()
}

// readChecked is readBlocks for blocks whose checksums are in o.expected. It fails with a
// [badChunkError] if a chunk is still bad when it is read again.
func (o *op) readChecked(s *inodeEdit, first, end uint64, buf []byte) error {
	if err := o.skipPartlyOffline(s, first, end); err != nil {
		return err
	}
	failure := o.compareChunks(s, first, end, buf, o.expected)
	if !errors.Is(failure, syscall.EIO) {
		return failure
	}
	o.v.m.DataCheckFailed.Add(1)
	var bad error
	for i, b := 0, first; b < end; i++ {
		next := min(b-b%chunkBlocks+chunkBlocks, end)
		part := buf[(b-first)<<format.SmallShift : (next-first)<<format.SmallShift]
		err := o.compareChunks(s, b, next, part, o.expected[i:])
		if err == errMismatch {
			isInDoubt, doubtErr := o.isInDoubt(s, b)
			if isInDoubt || doubtErr != nil {
				err, failure = doubtErr, nil
			}
		}
		if errors.Is(err, syscall.EIO) {
			err = o.foundBad(s, b-b%chunkBlocks, err)
		}
		bad = cmp.Or(bad, err)
		b = next
	}
	if bad == nil && failure != nil {
		o.v.rare.Warn("reread", "the data device has failed a read or returned wrong bytes, but a second read was "+
			"right: check the device and its paths", "ino", s.ino, "offset", first<<format.SmallShift, "err", failure)
	}
	return bad
}

// skipPartlyOffline takes the chunks out of o.expected that have offline blocks beside those which
// are read.
func (o *op) skipPartlyOffline(s *inodeEdit, first, end uint64) error {
	for _, b := range [...]uint64{first, end - 1} {
		b -= b % chunkBlocks
		_, isOffline, err := o.firstOffline(s, b, b+chunkBlocks)
		if err != nil {
			return err
		}
		if isOffline {
			o.expected[b/chunkBlocks-first/chunkBlocks] = 0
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
			sum = sumUncached(sum, part[:n])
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

// checkBlocks compares the chunks with the blocks [first, end) of a file with their checksums.
func (o *op) checkBlocks(s *inodeEdit, first, end uint64) error {
	defer func(was readChecks) { o.checks = was }(o.checks)
	o.checks = allChecks
	isChecked, err := o.loadSums(s, first, end, true)
	if !isChecked {
		return err
	}
	buf := block.AlignedBuf(int(end-first) << format.SmallShift)
	defer block.FreeBuf(buf)
	return o.readChecked(s, first, end, buf)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
)

// ChangesName is the xattr in which release 0.7 and earlier ones have recorded the [Changes] of a
// file since its tables.
const ChangesName = SumsPrefix + "changed"

// AppendsName is the xattr of [Changes] that pass over appends, and end at any other change.
// Setting it to the empty value begins them, unless the file has such a record.
const AppendsName = SumsPrefix + "appended"

const (
	// ExactChanges is how often [Changes.Add] adds no more than the chunks that a change touches.
	// Later additions take aligned runs of 2, 4, 8 and more chunks, and 32 of them cover any file.
	ExactChanges = 64

	// MaxChangesSize is the size of the largest [Changes], which fits into one item.
	MaxChangesSize = changesHead + runSize*(ExactChanges+32)

	changesHead = 20
	runSize     = 8
	lastChunk   = math.MaxUint32 // it stands for all later chunks too
)

// Changes is a set of chunks of a file. It has a base, a data version that it reaches, the number
// of additions, and then the first and the last chunk of each run, in ascending order. See
// doc/reference/semantics.md#read-checksums.
type Changes []byte

// AppendChanges appends a record without runs, which reaches its base.
func AppendChanges(b []byte, base uint64) Changes {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint64(le.AppendUint64(b, base), base), 0)
}

// Reaches reports whether c is well formed, and has all changes up to a data version. The caller
// must have read that version before c, because a mount stores the record first.
func (c Changes) Reaches(version uint64) bool {
	isWellFormed := len(c) >= changesHead && len(c) <= MaxChangesSize && (len(c)-changesHead)%runSize == 0
	return isWellFormed && binary.LittleEndian.Uint64(c[8:]) >= version
}

// Base returns the first number of the record.
func (c Changes) Base() uint64 { return binary.LittleEndian.Uint64(c) }

// Reached returns the data version of [Changes.Reach].
func (c Changes) Reached() uint64 { return binary.LittleEndian.Uint64(c[8:]) }

// IsEmpty reports whether no chunk counts as changed.
func (c Changes) IsEmpty() bool { return len(c) == changesHead }

// Count sets the number of additions so far.
func (c Changes) Count(additions uint32) { binary.LittleEndian.PutUint32(c[16:], additions) }

// HasRunsOf reports whether c is an earlier record to which nothing was added.
func (c Changes) HasRunsOf(earlier Changes) bool {
	return earlier != nil && c.Base() == earlier.Base() && bytes.Equal(c[16:], earlier[16:])
}

// WithoutRuns changes c.
func (c Changes) WithoutRuns() Changes {
	c.Count(0)
	return c[:changesHead]
}

// Reach says that c has all changes up to a data version.
func (c Changes) Reach(version uint64) { binary.LittleEndian.PutUint64(c[8:], version) }

func chunkAt(off uint64) uint32 { return uint32(min(off/ChunkSize, lastChunk)) }

func (c Changes) run(at int) (first, last uint32) {
	return binary.LittleEndian.Uint32(c[at:]), binary.LittleEndian.Uint32(c[at+4:])
}

// Covers reports whether all chunks with the bytes [off, end) count as changed.
func (c Changes) Covers(off, end uint64) bool {
	for at := changesHead; at < len(c); at += runSize {
		if first, last := c.run(at); last >= chunkAt(end-1) {
			return first <= chunkAt(off)
		}
	}
	return false
}

// Touches reports whether any chunk with the bytes [off, end) counts as changed.
func (c Changes) Touches(off, end uint64) bool {
	for at := changesHead; at < len(c); at += runSize {
		if first, last := c.run(at); last >= chunkAt(off) {
			return first <= chunkAt(end-1)
		}
	}
	return false
}

// Runs returns the start and the end of each run, in bytes.
func (c Changes) Runs() iter.Seq2[int64, int64] {
	return func(yield func(off, end int64) bool) {
		for at := changesHead; at < len(c); at += runSize {
			first, last := c.run(at)
			end := (int64(last) + 1) * ChunkSize
			if last == lastChunk {
				end = math.MaxInt64
			}
			if !yield(int64(first)*ChunkSize, end) {
				return
			}
		}
	}
}

// Add counts the chunks with the bytes [off, end) as changed. It may change c. isExact is false if
// the result may have further chunks too.
func (c Changes) Add(off, end uint64) (_ Changes, isExact bool) {
	le := binary.LittleEndian
	additions := min(le.Uint32(c[16:]), ExactChanges+31) + 1
	le.PutUint32(c[16:], additions)
	margin := uint32(uint64(1)<<(max(additions, ExactChanges)-ExactChanges) - 1)
	first := chunkAt(off) &^ margin
	last := chunkAt(end-1) | margin
	isExact = margin == 0 && first < lastChunk

	from, to := changesHead, changesHead // the runs that join the new one
	for ; to < len(c); to += runSize {
		runFirst, runLast := c.run(to)
		if uint64(runFirst) > uint64(last)+1 {
			break
		}
		if uint64(runLast)+1 < uint64(first) {
			from = to + runSize
			continue
		}
		first = min(first, runFirst)
		last = max(last, runLast)
	}
	var run [runSize]byte
	le.PutUint32(run[:], first)
	le.PutUint32(run[4:], last)
	return slices.Replace(c, from, max(from, to), run[:]...), isExact
}

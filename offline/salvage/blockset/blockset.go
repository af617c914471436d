// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package blockset has sets of block numbers, as bitmaps in chunks of 4 KiB.
package blockset

import (
	"iter"
	"math/bits"
)

const (
	chunkShift = 15
	chunkSize  = 1 << chunkShift // blocks
)

type chunk struct {
	words [chunkSize / 64]uint64
	count int
}

// fullChunk stands for every chunk that has all its blocks.
var fullChunk = new(chunk)

// Set is a set of the blocks of a device. Chunks that are empty or full take no memory.
type Set struct {
	chunks []*chunk
	size   uint64 // blocks of the device
}

// New returns an empty set for a device with size blocks.
func New(size uint64) *Set {
	return &Set{chunks: make([]*chunk, size>>chunkShift+1), size: size}
}

// Size returns the number of blocks of the device.
func (s *Set) Size() uint64 { return s.size }

// Add adds n blocks, and ignores those behind the end of the device.
func (s *Set) Add(start, n uint64) {
	start = min(start, s.size)
	for end := start + min(n, s.size-start); start < end; {
		c, stop := &s.chunks[start>>chunkShift], min(end, start|(chunkSize-1)+1)
		if stop-start == chunkSize {
			*c = fullChunk
		} else if *c == nil {
			*c = new(chunk)
		}
		for *c != fullChunk && start < stop {
			part, word := min(stop-start, 64-start%64), &(*c).words[start%chunkSize/64]
			mask := ^uint64(0) >> (64 - part) << (start % 64)
			(*c).count += bits.OnesCount64(mask &^ *word)
			*word |= mask
			start += part
			if (*c).count == chunkSize {
				*c = fullChunk
			}
		}
		start = stop
	}
}

// Has reports whether a block is in the set.
func (s *Set) Has(b uint64) bool { return s.HasAny(b, 1) }

// HasAny reports whether one of n blocks is in the set.
func (s *Set) HasAny(start, n uint64) bool {
	start = min(start, s.size)
	end := start + min(n, s.size-start)
	return s.next(start, end, true) < end
}

// next returns the first block before end that is in the set, or that is not, or otherwise end.
func (s *Set) next(at, end uint64, inSet bool) uint64 {
	for at < end {
		c := s.chunks[at>>chunkShift]
		if c == nil || c == fullChunk {
			if (c != nil) == inSet {
				return at
			}
			at = at | (chunkSize - 1) + 1
			continue
		}
		word := c.words[at%chunkSize/64]
		if !inSet {
			word = ^word
		}
		if word >>= at % 64; word != 0 {
			return min(end, at+uint64(bits.TrailingZeros64(word)))
		}
		at = at | 63 + 1
	}
	return end
}

// Runs returns start and length of the runs from first to before end that are in the set, or that
// are not.
func (s *Set) Runs(first, end uint64, inSet bool) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		end := min(end, s.size)
		for at := s.next(first, end, inSet); at < end; {
			stop := s.next(at, end, !inSet)
			if !yield(at, stop-at) {
				return
			}
			at = s.next(stop, end, inSet)
		}
	}
}

// InNeither returns the runs of blocks from first on that are in neither set.
func InNeither(a, b *Set, first uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for start, n := range a.Runs(first, a.size, false) {
			for start, n := range b.Runs(start, start+n, false) {
				if !yield(start, n) {
					return
				}
			}
		}
	}
}

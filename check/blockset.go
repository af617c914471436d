// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import "math/bits"

const (
	setShift = 15 // blocks of a chunk, 128 MiB of a data device
	setWords = 1 << setShift / 64
)

// blockSet is a set of blocks: a bitmap in chunks of 4 KiB. Chunks that are empty or full take no
// memory.
type blockSet struct {
	chunks []*setChunk // nil: empty
	blocks uint64      // size of the device
}

type setChunk struct {
	bits [setWords]uint64
	nr   int // number of set bits
}

// fullChunk stands for every full chunk.
var fullChunk = &setChunk{nr: 1 << setShift}

func newBlockSet(blocks uint64) blockSet {
	return blockSet{chunks: make([]*setChunk, blocks>>setShift+1), blocks: blocks}
}

// add puts n blocks from start on in the set. It reports whether none of them was in it.
func (s *blockSet) add(start, n uint64) (ok bool) {
	start = min(start, s.blocks)
	n, ok = min(n, s.blocks-start), true
	for n > 0 {
		i, from := start>>setShift, start%(1<<setShift)
		part := min(n, 1<<setShift-from)
		ok = s.addPart(i, from, part) && ok
		start, n = start+part, n-part
	}
	return ok
}

func (s *blockSet) addPart(i, from, n uint64) (ok bool) {
	ch := s.chunks[i]
	switch {
	case ch == fullChunk:
		return false
	case ch == nil && n == 1<<setShift:
		s.chunks[i] = fullChunk
		return true
	case ch == nil:
		ch = new(setChunk)
		s.chunks[i] = ch
	}
	was := ch.nr
	for at := from; at < from+n; {
		part := min(from+n-at, 64-at%64)
		mask := ^uint64(0) >> (64 - part) << (at % 64)
		ch.nr += bits.OnesCount64(mask &^ ch.bits[at/64])
		ch.bits[at/64] |= mask
		at += part
	}
	if ch.nr == 1<<setShift {
		s.chunks[i] = fullChunk
	}
	return ch.nr-was == int(n)
}

// gaps calls fn for each run of blocks from first to before end that are not in the set, in
// ascending order.
func (s *blockSet) gaps(first, end uint64, fn func(start, n uint64)) {
	start, open := uint64(0), false
	end = min(end, s.blocks)
	for at := first; at < end; {
		i, in := at>>setShift, at%(1<<setShift)
		n, has := min(end-at, 64-in%64), false
		switch ch := s.chunks[i]; {
		case ch == nil || ch == fullChunk:
			n, has = min(end-at, 1<<setShift-in), ch != nil
		default:
			word := ch.bits[in/64] >> (in % 64)
			has = word&1 != 0
			if has {
				word = ^word
			}
			n = min(n, uint64(bits.TrailingZeros64(word)))
		}
		if has && open {
			fn(start, at-start)
		} else if !has && !open {
			start = at
		}
		open = !has
		at += n
	}
	if open {
		fn(start, end-start)
	}
}

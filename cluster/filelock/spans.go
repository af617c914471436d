// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"math"
	"slices"
	"sort"
)

// Mode is the strength of a lock.
type Mode uint8

// The modes, the weakest first.
const (
	Unlocked Mode = iota
	Shared
	Exclusive
)

// Range is a range of bytes that includes both ends.
type Range struct{ Start, End uint64 }

// WholeFile also covers all bytes that a file may get.
var WholeFile = Range{0, math.MaxInt64}

// span is a range that one owner has locked.
type span struct {
	Range
	Mode   Mode
	Handle uint64 // the open file through which it was locked; 0 on the server
}

// spans are the locks of one owner in one file. They are in order and do not overlap.
type spans []span

// window returns the indexes of the spans that overlap r: from i to before j.
func (s spans) window(r Range) (i, j int) {
	i = sort.Search(len(s), func(i int) bool { return s[i].End >= r.Start })
	j = sort.Search(len(s), func(j int) bool { return s[j].Start > r.End })
	return i, j
}

// with replaces the locks in the range of n. It splits spans, and merges equal neighbours.
func (s spans) with(n span) spans {
	i, j := s.window(Range{n.Start - min(n.Start, 1), n.End + 1})
	var room [3]span
	parts := room[:0]
	add := func(x span) {
		last := len(parts) - 1
		switch {
		case x.Mode == Unlocked:
		case last >= 0 && parts[last].End+1 == x.Start && parts[last].Mode == x.Mode && parts[last].Handle == x.Handle:
			parts[last].End = x.End
		default:
			parts = append(parts, x)
		}
	}
	if i < j && s[i].Start < n.Start {
		add(span{Range{s[i].Start, n.Start - 1}, s[i].Mode, s[i].Handle})
	}
	add(n)
	if i < j && s[j-1].End > n.End {
		add(span{Range{n.End + 1, s[j-1].End}, s[j-1].Mode, s[j-1].Handle})
	}
	return shrink(slices.Replace(s, i, j, parts...))
}

// shrink frees the memory of a slice that was much longer, which the limits no longer count.
func shrink[S ~[]E, E any](s S) S {
	if cap(s) > 4*len(s)+8 {
		return append(S(nil), s...)
	}
	return s
}

// weaker returns the parts of r that are locked in a weaker mode than m, with their modes.
func (s spans) weaker(r Range, m Mode) (parts []span) {
	i, j := s.window(r)
	next := r.Start
	for _, x := range s[i:j] {
		if next < x.Start {
			parts = append(parts, span{Range: Range{next, x.Start - 1}})
		}
		if x.Mode < m {
			parts = append(parts, span{Range: Range{max(x.Start, r.Start), min(x.End, r.End)}, Mode: x.Mode})
		}
		next = x.End + 1
	}
	if next <= r.End {
		parts = append(parts, span{Range: Range{next, r.End}})
	}
	return parts
}

// first returns the first span in r that has at least the mode m.
func (s spans) first(r Range, m Mode) (span, bool) {
	i, j := s.window(r)
	for _, x := range s[i:j] {
		if x.Mode >= m {
			return x, true
		}
	}
	return span{}, false
}

// conflict returns the first span that keeps another owner from locking r in the mode m.
func (s spans) conflict(r Range, m Mode) (span, bool) {
	if m == Exclusive {
		return s.first(r, Shared)
	}
	return s.first(r, Exclusive)
}

// isSplitBy reports whether r lies inside of a span and touches neither of its ends.
func (s spans) isSplitBy(r Range) bool {
	i, j := s.window(r)
	return j == i+1 && s[i].Start < r.Start && r.End < s[i].End
}

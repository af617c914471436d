// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"sort"

	"scoutfs/format"
)

// span is the blocks [from, to) of a file.
type span struct{ from, to uint64 }

// blocksAt returns the blocks of n bytes at off.
func blocksAt(off uint64, n int) span {
	return span{off >> format.SmallShift, blocksOf(min(off+uint64(n), maxFileSize))}
}

// spans is a set of blocks. Its elements are in order, and do not touch each other.
type spans []span

// around returns the indexes [i, j) of the elements that overlap or touch x.
func (s spans) around(x span) (i, j int) {
	i = sort.Search(len(s), func(i int) bool { return s[i].to >= x.from })
	j = sort.Search(len(s), func(j int) bool { return s[j].from > x.to })
	return i, j
}

func (s *spans) add(x span) {
	i, j := s.around(x)
	if i < j {
		x = span{min(x.from, (*s)[i].from), max(x.to, (*s)[j-1].to)}
	}
	*s = slices.Replace(*s, i, j, x)
}

func (s *spans) remove(x span) {
	i, j := s.around(x)
	if i == j {
		return
	}
	rest := []span{{(*s)[i].from, x.from}, {x.to, (*s)[j-1].to}}
	*s = slices.Replace(*s, i, j, slices.DeleteFunc(rest, span.isEmpty)...)
}

func (x span) isEmpty() bool { return x.from >= x.to }

// within returns a new set of those blocks of s that are also in x.
func (s spans) within(x span) (common spans) {
	i, j := s.around(x)
	for _, y := range s[i:j] {
		if y = (span{max(x.from, y.from), min(x.to, y.to)}); !y.isEmpty() {
			common = append(common, y)
		}
	}
	return common
}

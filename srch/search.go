// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch

import (
	"errors"
	"slices"

	"scoutfs/block"
	"scoutfs/format"
)

// MaxFound is how many entries a search holds at most. See doc/reference/semantics.md#srch.
const MaxFound = 1_000_000

// minFound is how many entries a search keeps at least, also if the caller wants fewer, so
// that pairs of equal entries do not make it read the files too often.
const minFound = 4096

// SearchCounts are the counters of searches. Programs see them with the prefix srch_. See
// doc/reference/interfaces.md#counters.
type SearchCounts struct {
	SearchLog         int64 // log files
	SearchLogBlock    int64 // data blocks of log files
	SearchSorted      int64 // sorted files
	SearchSortedBlock int64 // data blocks of sorted files
}

// Search finds the entries of one hash that are in a set of files an odd number of
// times. It must see all files of one state of the volume. If there are too many
// entries it finds the least ones. See doc/reference/semantics.md#srch.
type Search struct {
	Counts SearchCounts

	cache    *block.Cache
	from, to format.SrchEntry // the range of the search; to becomes less than last if there are too many entries
	last     format.SrchEntry
	most     int
	all      []format.SrchEntry // found in the range, with pairs until the next cancelPairs
}

// errPast ends the walk through a sorted file.
var errPast = errors.New("srch: past the range")

// NewSearch looks for entries of a hash from the inode first to last. It finds about
// most of them, if there are so many, and never more than MaxFound.
func NewSearch(c *block.Cache, hash uint64, first, last format.Ino, most int) *Search {
	end := format.SrchEntry{Hash: hash, Ino: last, ID: ^uint64(0)}
	return &Search{
		cache: c, most: min(max(most, minFound), MaxFound), from: format.SrchEntry{Hash: hash, Ino: first},
		to: end, last: end,
	}
}

// Log searches a log file. What the file says about its least and greatest entry may
// be wrong, so all blocks are read. See doc/reference/format.md#search-logs.
func (s *Search) Log(f *format.SrchFile) error {
	s.Counts.SearchLog++
	return Blocks(s.cache, f, func(ref format.BlockRef, level int) error {
		if level > 0 {
			return nil
		}
		s.Counts.SearchLogBlock++
		b, err := read(s.cache, ref, 0)
		if err != nil {
			return err
		}
		defer b.Release()
		if h := overlayBlock(b); h.EntryNr == 0 || Compare(&h.Last, &s.from) < 0 || Compare(&h.First, &s.to) > 0 {
			return nil
		}
		return eachEntry(b.Bytes(), func(e *format.SrchEntry) error {
			if Compare(e, &s.from) >= 0 && Compare(e, &s.to) <= 0 {
				s.add(e)
			}
			return nil
		})
	})
}

// Sorted searches a sorted file.
func (s *Search) Sorted(f *format.SrchFile) error {
	s.Counts.SearchSorted++
	if err := checkFile(s.cache, f); err != nil {
		return err
	}
	n, err := s.firstBlock(f)
	for ; err == nil && n < f.Blocks; n++ {
		err = s.sortedBlock(f, n)
	}
	if err == errPast {
		return nil
	}
	return err
}

func (s *Search) sortedBlock(f *format.SrchFile, n uint64) error {
	s.Counts.SearchSortedBlock++
	b, err := readData(s.cache, f, n)
	if err != nil {
		return err
	}
	defer b.Release()
	return eachEntry(b.Bytes(), func(e *format.SrchEntry) error {
		if Compare(e, &s.to) > 0 {
			return errPast
		}
		if Compare(e, &s.from) >= 0 {
			s.add(e)
		}
		return nil
	})
}

// firstBlock returns a data block such that all entries of the search are in it or behind
// it. It skips blocks without entries. See doc/reference/format.md#sorted-files.
func (s *Search) firstBlock(f *format.SrchFile) (uint64, error) {
	lo, hi := uint64(0), f.Blocks
	for lo < hi {
		mid := lo + (hi-lo)/2
		at, last, err := s.lastEntry(f, mid, hi)
		if err != nil {
			return 0, err
		}
		if at < hi && Compare(&last, &s.from) < 0 {
			lo = at + 1
		} else {
			hi = mid
		}
	}
	return lo, nil
}

// lastEntry returns the last entry of the first block from at on that has any. If
// there is none before end it returns end.
func (s *Search) lastEntry(f *format.SrchFile, at, end uint64) (_ uint64, last format.SrchEntry, err error) {
	for nr := uint32(0); at < end; at++ {
		s.Counts.SearchSortedBlock++
		b, err := readData(s.cache, f, at)
		if err != nil {
			return at, last, err
		}
		last, nr = overlayBlock(b).Last, overlayBlock(b).EntryNr
		b.Release()
		if nr > 0 {
			break
		}
	}
	return at, last, nil
}

func (s *Search) add(e *format.SrchEntry) {
	s.all = append(s.all, *e)
	if len(s.all) >= 2*s.most {
		s.cancelPairs()
	}
}

// cancelPairs removes pairs of equal entries, and the greatest entries if too many are
// left.
func (s *Search) cancelPairs() {
	slices.SortFunc(s.all, func(a, b format.SrchEntry) int { return Compare(&a, &b) })
	odd := s.all[:0]
	for i := range s.all {
		if n := len(odd); n > 0 && odd[n-1] == s.all[i] {
			odd = odd[:n-1]
		} else {
			odd = append(odd, s.all[i])
		}
	}
	if len(odd) > s.most {
		odd = odd[:s.most]
		s.to = odd[s.most-1]
	}
	s.all = odd
}

// Found returns the inodes of the entries, in ascending order and each once. If cut is
// true there may be further ones behind them.
func (s *Search) Found() (inos []format.Ino, cut bool) {
	s.cancelPairs()
	for i := range s.all {
		if ino := s.all[i].Ino; len(inos) == 0 || inos[len(inos)-1] != ino {
			inos = append(inos, ino)
		}
	}
	return inos, s.to != s.last
}

// Reset starts the search again, with the files of another state.
func (s *Search) Reset() {
	s.Counts, s.all, s.to = SearchCounts{}, s.all[:0], s.last
}

// Continue starts a search of the range that was cut off.
func (s *Search) Continue() {
	s.from = s.to
	if s.from.ID++; s.from.ID == 0 {
		s.from.Ino++
	}
	s.Reset()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"slices"

	"scoutfs/format"
)

// A file is mappable while it has a handle that is open for reading and writing. The daemon never
// learns of mmap, so a program may store to each page of such a file, also to one that another
// program has read. Writeback can neither wait nor tell that program of an error. So these
// conditions hold for each page that the kernel has of a mappable file:
//
//  1. The whole file is online.
//  2. The page has its block on the device.
//  3. The mount has the write lock (writers.go). It keeps that lock until the kernel has cleared
//     what a smaller size makes it clear (ownstat.go), and the page has no data that the kernel
//     takes for lying behind the end (growth.go, lastpage.go).
//  4. A call that bypasses the page has it written back first, and keeps later writeback from
//     undoing its own change (writeback.go).
//
// Package volume establishes the first two before it answers a READ of pages, and drops the pages
// before it ends either. See doc/design/locking.md#pages-that-programs-may-write-to.

// mapping is the state of a mappable file. It lasts until the last writable handle is closed.
type mapping struct {
	isChecked bool // the pages from before the first such handle meet the conditions, or are gone
}

// OpenMappable follows [Call.OpenForWriting] for a handle that can also read. Unless the file was
// mappable already, it calls isComplete, which reports whether all blocks of the file are written
// and online. Otherwise the pages that the kernel has may not meet the conditions, and are dropped.
func (r *Rules) OpenMappable(ino format.Ino, isComplete func() bool) {
	s := r.writers.shard(ino)
	if s.setMappable(ino, mapping{}).isChecked {
		return
	}
	if r.kernel != nil && !isComplete() {
		r.dropPages(ino)
	}
	s.setMappable(ino, mapping{isChecked: true})
}

// setMappable adds to what is known of a file with a writable handle, and returns the result.
func (s *writerShard) setMappable(ino format.Ino, m mapping) mapping {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n[ino] == 0 {
		return m
	}
	if s.mappable == nil {
		s.mappable = make(map[format.Ino]mapping)
	}
	m.isChecked = m.isChecked || s.mappable[ino].isChecked
	s.mappable[ino] = m
	return m
}

// IsMappable reports whether programs may store to the pages of a file.
func (r *Rules) IsMappable(ino format.Ino) bool {
	s := r.writers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, is := s.mappable[ino]
	return is
}

// Mappable returns the files for which [Rules.IsMappable] is true.
func (r *Rules) Mappable() (inos []format.Ino) {
	for i := range r.writers.shards {
		s := &r.writers.shards[i]
		s.mu.Lock()
		inos = slices.AppendSeq(inos, maps.Keys(s.mappable))
		s.mu.Unlock()
	}
	return inos
}

// FlushRanges makes the kernel write back and drop the pages in some ranges of bytes, each given by
// its start and its end. The caller uses the write lock.
func (r *Rules) FlushRanges(ino format.Ino, ranges [][2]int64) {
	if r.kernel == nil || len(ranges) == 0 {
		return
	}
	for _, x := range ranges {
		r.kernel.InvalidateRange(ino, x[0], x[1])
	}
	r.syncPages([]format.Ino{ino})
}

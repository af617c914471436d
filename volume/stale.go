// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"

	"scoutfs/format"
)

// staleGroup is what the kernel has not been sent of a group's inodes since another mount last had its lock.
type staleGroup struct {
	// uncached are inodes that no call has used since they were invalidated. A revocation leaves them alone: its invalidation would
	// drop nothing, but would make the kernel ignore the size in the reply to a request that is on its way.
	uncached groupBits
	// sizes are inodes that may be longer than the kernel knows.
	sizes groupBits
	// pages are those of them that may have more pages than the kernel knows.
	pages groupBits
	// cuts are inodes that may be shorter than the kernel knows.
	cuts groupBits
}

// withStale calls fn if the group of ino has a staleGroup. On a mount that never lost a lock it costs one load.
func (r *refs) withStale(ino format.Ino, fn func(*staleGroup)) {
	s := r.shard(ino)
	if !s.hasStale.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[group(ino)]; g != nil && g.stale != nil {
		fn(g.stale)
	}
}

// markStale notes that other mounts may change the inodes of a group that are in use. invalidated says that the kernel caches nothing of them.
func (r *refs) markStale(grp uint64, invalidated bool) {
	stale := &staleGroup{sizes: r.bits(grp)}
	stale.pages, stale.cuts = stale.sizes, stale.sizes
	if invalidated {
		stale.uncached = stale.sizes
	}
	s := r.shard(format.Ino(grp * format.LockGroup))
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[grp]; g != nil {
		g.stale = stale
		s.hasStale.Store(true)
	}
}

// markCached notes that a reply may give the kernel something of ino to cache. The caller holds the lock of its group.
func (r *refs) markCached(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) { s.uncached.clear(ino) })
}

// cached returns those of inos, which are of one group, of which the kernel may cache something.
func (r *refs) cached(inos []format.Ino) []format.Ino {
	if len(inos) > 0 {
		r.withStale(inos[0], func(s *staleGroup) { inos = slices.DeleteFunc(slices.Clone(inos), s.uncached.has) })
	}
	return inos
}

func (r *refs) hasStaleSize(ino format.Ino) (has bool) {
	r.withStale(ino, func(s *staleGroup) { has = s.sizes.has(ino) })
	return has
}

func (r *refs) clearStaleSize(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) {
		s.sizes.clear(ino)
		s.pages.clear(ino)
	})
}

func (r *refs) mayHaveMorePages(ino format.Ino) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.pages.has(ino) })
	return may
}

func (r *refs) clearMorePages(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) { s.pages.clear(ino) })
}

func (r *refs) mayBeCut(ino format.Ino) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.cuts.has(ino) })
	return may
}

func (r *refs) clearCut(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) { s.cuts.clear(ino) })
}

// markNew is markCached for an inode that the kernel has forgotten: it takes the size from the reply.
func (r *refs) markNew(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) {
		s.uncached.clear(ino)
		s.sizes.clear(ino)
		s.pages.clear(ino)
		s.cuts.clear(ino)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"cmp"
	"slices"

	"scoutfs/format"
)

// staleGroup is what the kernel has not been sent of a group's inodes since another mount last had
// its lock.
type staleGroup struct {
	// uncached are inodes that no call has used since they were invalidated. A revocation leaves
	// them alone: its invalidation would drop nothing, but would make the kernel ignore the size in
	// the reply to a request that is on its way.
	uncached GroupBits
	// sizes are inodes that may be longer than the kernel knows.
	sizes GroupBits
	// untold are those of them whose size no notification has told yet.
	untold GroupBits

	doubts doubts
}

// withStale calls fn if the group of ino has a staleGroup. On a mount that never lost a lock it
// costs one load.
func (r *Refs) withStale(ino format.Ino, fn func(*staleGroup)) {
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

// markStale notes that other mounts may change the inodes of a group that are in use. invalidated
// says that the kernel caches nothing of them. files has those that are in memory.
func (r *Refs) markStale(grp uint64, invalidated bool, files map[format.Ino]Inode) {
	if grp == group(format.RootIno) {
		r.withDoubts(format.RootIno, func(d *doubts) { d.lose([]format.Ino{format.RootIno}, files, &staleGroup{}) })
	}
	stale := &staleGroup{sizes: r.Bits(grp)}
	stale.untold = stale.sizes
	if invalidated {
		stale.uncached = stale.sizes
	}
	s := r.shard(format.Ino(grp * format.LockGroup))
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[grp]; g != nil {
		previous := cmp.Or(g.stale, &staleGroup{})
		stale.doubts = previous.doubts
		stale.doubts.lose(stale.sizes.list(grp), files, previous)
		g.stale = stale
		s.hasStale.Store(true)
	}
}

// MarkCached notes that a reply may give the kernel something of ino to cache. The caller holds the
// lock of its group.
func (r *Refs) MarkCached(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) { s.uncached.Clear(ino) })
}

// cached returns those of inos, which are of one group, of which the kernel may cache something.
func (r *Refs) cached(inos []format.Ino) []format.Ino {
	if len(inos) > 0 {
		r.withStale(inos[0], func(s *staleGroup) { inos = slices.DeleteFunc(slices.Clone(inos), s.uncached.Has) })
	}
	return inos
}

func (r *Refs) hasStaleSize(ino format.Ino) (has bool) {
	r.withStale(ino, func(s *staleGroup) { has = s.sizes.Has(ino) })
	return has
}

// mayEndBefore reports whether the kernel's size may be less than end, because of another mount.
func (r *Refs) mayEndBefore(ino format.Ino, end uint64) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.sizes.Has(ino) && s.doubts.copyOf(ino).least < end })
	return may
}

func (r *Refs) clearStaleSize(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) {
		s.sizes.Clear(ino)
		s.untold.Clear(ino)
	})
}

func (r *Refs) hasUntoldSize(ino format.Ino) (has bool) {
	r.withStale(ino, func(s *staleGroup) { has = s.untold.Has(ino) })
	return has
}

func (r *Refs) clearUntoldSize(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) { s.untold.Clear(ino) })
}

// markNew is MarkCached for an inode that the kernel has forgotten: it takes the size from the
// reply.
func (r *Refs) markNew(ino format.Ino) {
	r.withStale(ino, func(s *staleGroup) {
		s.uncached.Clear(ino)
		s.sizes.Clear(ino)
		s.untold.Clear(ino)
		s.doubts.settle(ino)
		s.doubts.missed.Clear(ino)
	})
}

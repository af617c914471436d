// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

const refShards = 256 // the shards of the reference table; all inodes of a group are in one

// Refs counts how often the kernel refers to each inode. Inodes without an
// entry are not in use here. Other mounts must not delete those that are; they
// ask with the open map.
//
// A kernel with much memory keeps millions of inodes, so entries are packed:
// those of a group of 1024 inodes are a sorted list of words, and, when there
// are many, one word for each inode. Words hold no pointers.
type Refs struct {
	shards [refShards]refShard
	root   rootDoubts
}

type refShard struct {
	hasStale atomic.Bool // a group has or had a staleGroup

	mu     sync.Mutex
	groups map[uint64]*refGroup  // the groups that are not empty, keyed by number; guarded by mu
	many   map[format.Ino]uint64 // counts that do not fit in a word; guarded by mu
	lost   map[format.Ino]bool   // inodes in use whose last link another mount has removed; guarded by mu
	open   map[format.Ino]int32  // the number of handles of each open file; guarded by mu
	// an empty one that is not in groups, so that a use and its end do not allocate; guarded by mu
	spare *refGroup
}

// refGroup is the entries of one group: list, or dense if that is not nil.
type refGroup struct {
	list  []uint32 // sorted: number in the group, refNrShift bits up, and a word
	dense *[format.LockGroup]refWord
	n     int         // entries that are not zero
	dirs  bool        // there was a directory among them
	stale *staleGroup // nil if the lock has not been away
	kept  *keptGroup  // nil until a file is opened for reading, or an upgrade
}

// refWord is a count and flags; zero is no entry.
type refWord uint16

const (
	refGone  refWord = 1 << iota // has no link: to be deleted with the last reference
	refBusy                      // a deletion works on it
	refAgain                     // another deletion was asked for meanwhile
	refOne
	refMany = ^refWord(0) >> refShift // a count of this is in refShard.many

	refShift   = 3  // the position of the count in a word
	refNrShift = 16 // the position of the inode's number in an element of a list
	refListMax = 256
	refListMin = 64 // a group that shrinks to so few entries becomes a list again
)

type ref struct {
	n     uint64  // references of the kernel
	flags refWord // refGone, refBusy and refAgain
	dir   bool    // it is known to be a directory; only for set
}

func (r *Refs) shard(ino format.Ino) *refShard {
	return &r.shards[group(ino)*0x9e3779b97f4a7c15>>56]
}

// find returns the position in the list where inode nr is or would be.
func (g *refGroup) find(nr uint32) (at int, found bool) {
	lo, hi := 0, len(g.list)
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); g.list[m]>>refNrShift < nr {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo, lo < len(g.list) && g.list[lo]>>refNrShift == nr
}

func (g *refGroup) get(nr uint32) refWord {
	if g.dense != nil {
		return g.dense[nr]
	}
	if at, found := g.find(nr); found {
		return refWord(g.list[at])
	}
	return 0
}

func (g *refGroup) set(nr uint32, w refWord) {
	if g.dense != nil {
		g.setDense(nr, w)
		return
	}
	at, found := g.find(nr)
	word := nr<<refNrShift | uint32(w)
	switch {
	case found && w != 0:
		g.list[at] = word
	case found:
		g.list = slices.Delete(g.list, at, at+1)
		g.n--
	case w != 0 && len(g.list) < refListMax:
		g.list = slices.Insert(g.list, at, word)
		g.n++
	case w != 0:
		g.dense = new([format.LockGroup]refWord)
		for _, x := range g.list {
			g.dense[x>>refNrShift] = refWord(x)
		}
		g.list = nil
		g.setDense(nr, w)
	}
}

func (g *refGroup) setDense(nr uint32, w refWord) {
	was := g.dense[nr]
	g.dense[nr] = w
	switch {
	case was == 0 && w != 0:
		g.n++
	case was != 0 && w == 0:
		if g.n--; g.n <= refListMin {
			g.pack()
		}
	}
}

// pack makes a list of dense.
func (g *refGroup) pack() {
	list := make([]uint32, 0, g.n)
	g.each(func(nr uint32, w refWord) { list = append(list, nr<<refNrShift|uint32(w)) })
	g.list, g.dense = list, nil
}

// each calls fn for the entries that are not zero.
func (g *refGroup) each(fn func(nr uint32, w refWord)) {
	for _, x := range g.list {
		fn(x>>refNrShift, refWord(x))
	}
	if g.dense != nil {
		for nr, w := range g.dense {
			if w != 0 {
				fn(uint32(nr), w)
			}
		}
	}
}

// words is a copy of the entries by number.
func (g *refGroup) words() map[uint32]refWord {
	m := make(map[uint32]refWord, g.n)
	g.each(func(nr uint32, w refWord) { m[nr] = w })
	return m
}

// get returns the entry of ino, whose group is g, which may be nil. The mutex
// is held.
func (s *refShard) get(g *refGroup, ino format.Ino) ref {
	if g == nil {
		return ref{}
	}
	w := g.get(uint32(ino % format.LockGroup))
	e := ref{n: uint64(w >> refShift), flags: w & (refOne - 1)}
	if w>>refShift == refMany {
		e.n = s.many[ino]
	}
	return e
}

// word packs an entry.
func (e ref) word() refWord {
	if e.n == 0 && e.flags&refBusy == 0 {
		return 0
	}
	return refWord(min(e.n, uint64(refMany)))<<refShift | e.flags
}

// set stores the entry of ino, was being what get returned. The mutex is held.
func (s *refShard) set(g *refGroup, ino format.Ino, was, e ref) {
	w := e.word()
	if w == 0 && len(s.lost) > 0 {
		delete(s.lost, ino)
	}
	if g == nil {
		if w == 0 {
			return
		}
		if s.groups == nil {
			s.groups = make(map[uint64]*refGroup)
		}
		if g = s.spare; g == nil {
			g = new(refGroup)
		}
		s.spare = nil
		s.groups[group(ino)] = g
	}
	if e.n >= uint64(refMany) {
		if s.many == nil {
			s.many = make(map[format.Ino]uint64)
		}
		s.many[ino] = e.n
	} else if was.n >= uint64(refMany) {
		delete(s.many, ino)
	}
	if e.n == 0 && g.kept != nil {
		g.kept.forget(ino)
	}
	g.dirs = g.dirs || e.dir
	g.set(uint32(ino%format.LockGroup), w)
	if g.n == 0 {
		delete(s.groups, group(ino))
		g.dirs, g.stale = false, nil
		g.kept = nil
		s.spare = g
	}
}

// update replaces the entry of ino by what fn makes of it.
func (r *Refs) update(ino format.Ino, fn func(e ref) ref) {
	s := r.shard(ino)
	s.mu.Lock()
	g := s.groups[group(ino)]
	was := s.get(g, ino)
	s.set(g, ino, was, fn(was))
	s.mu.Unlock()
}

// Add counts one more reference to an inode. The caller holds at least R on
// its group, so that other mounts learn of it before they can delete it.
func (r *Refs) Add(ino format.Ino, nlink uint32, dir bool) {
	first := false
	r.update(ino, func(e ref) ref {
		first = e.n == 0
		e.n++
		e.flags &^= refGone
		if nlink == 0 {
			e.flags |= refGone
		}
		e.dir = dir
		return e
	})
	if first {
		r.markNew(ino)
	} else {
		r.MarkCached(ino)
	}
}

// hasDirs reports whether directories of the group are in use, or were.
func (r *Refs) hasDirs(grp uint64) bool {
	s := r.shard(format.Ino(grp * format.LockGroup))
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[grp]
	return grp == group(format.RootIno) || g != nil && g.dirs // the kernel has the root without asking
}

// Drop takes n references away. last says that none is left and that the
// inode has no link.
func (r *Refs) Drop(ino format.Ino, n uint64) (last bool) {
	r.update(ino, func(e ref) ref {
		had := e.n > 0
		e.n -= min(n, e.n)
		last = had && e.n == 0 && e.flags&refGone != 0
		return e
	})
	return last
}

// Unlinked notes that ino has no link. It reports whether ino is not in use,
// so that it can be deleted at once.
func (r *Refs) Unlinked(ino format.Ino) (unused bool) {
	r.update(ino, func(e ref) ref {
		e.flags |= refGone
		unused = e.n == 0
		return e
	})
	return unused
}

// FoundUnlinked notes that a read of ino has found no link. If that is news, another mount has
// removed the last one. The kernel may never learn of it, because it discards attributes that
// arrive together with an invalidation.
func (r *Refs) FoundUnlinked(ino format.Ino) {
	r.update(ino, func(e ref) ref {
		if e.n > 0 && e.flags&refGone == 0 {
			r.shard(ino).loseLocked(ino)
		}
		e.flags |= refGone
		return e
	})
}

func (s *refShard) loseLocked(ino format.Ino) {
	if s.lost == nil {
		s.lost = make(map[format.Ino]bool)
	}
	s.lost[ino] = true
}

// Claim begins a deletion of ino. ok is false if it is in use, or if another
// deletion works on it, which will then report that it must be repeated.
func (r *Refs) Claim(ino format.Ino) (ok bool) {
	r.update(ino, func(e ref) ref {
		switch {
		case e.flags&refBusy != 0:
			e.flags |= refAgain
		case e.n == 0:
			ok = true
			e.flags |= refBusy
		}
		return e
	})
	return ok
}

// Unclaim ends a deletion.
func (r *Refs) Unclaim(ino format.Ino) (again bool) {
	r.update(ino, func(e ref) ref {
		again = e.flags&refAgain != 0
		e.flags &^= refBusy | refAgain
		return e
	})
	return again
}

// Used reports whether the kernel refers to ino.
func (r *Refs) Used(ino format.Ino) bool { return r.Count(ino) > 0 }

// Count returns how often the kernel refers to ino.
func (r *Refs) Count(ino format.Ino) uint64 {
	s := r.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.get(s.groups[group(ino)], ino).n
}

// Nameless reports whether the kernel refers to ino and knows that it has no link.
func (r *Refs) Nameless(ino format.Ino) bool {
	s := r.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.get(s.groups[group(ino)], ino)
	return e.n > 0 && e.flags&refGone != 0 && !s.lost[ino]
}

// Bits returns which inodes of a group are in use.
func (r *Refs) Bits(grp uint64) (bits GroupBits) {
	s := r.shard(format.Ino(grp * format.LockGroup))
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[grp]; g != nil {
		g.each(func(nr uint32, w refWord) {
			if w >= refOne {
				bits[nr/64] |= 1 << (nr % 64)
			}
		})
	}
	return bits
}

// List returns the inodes of a group that are in use.
func (r *Refs) List(grp uint64) []format.Ino {
	bits := r.Bits(grp)
	return bits.list(grp)
}

// known is List with the root, which the kernel has without a reference.
func (r *Refs) known(grp uint64) []format.Ino {
	inos := r.List(grp)
	if grp == group(format.RootIno) {
		inos = append(inos, format.RootIno)
	}
	return inos
}

// DropAll takes all references away and returns the inodes without a link.
func (r *Refs) DropAll() (gone []format.Ino) {
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		for grp, g := range s.groups {
			for nr, w := range g.words() {
				if w&refGone != 0 && w >= refOne {
					gone = append(gone, format.Ino(grp*format.LockGroup+uint64(nr)))
				}
				if w &= refGone | refBusy | refAgain; w&refBusy == 0 {
					w = 0
				}
				g.set(nr, w)
			}
			if g.n == 0 {
				delete(s.groups, grp)
			}
		}
		clear(s.many)
		clear(s.lost)
		s.mu.Unlock()
	}
	return gone
}

// Groups returns the numbers of the groups with inodes in use.
func (r *Refs) Groups() (groups []uint64) {
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		groups = append(groups, slices.Sorted(maps.Keys(s.groups))...)
		s.mu.Unlock()
	}
	return groups
}

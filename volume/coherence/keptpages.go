// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"slices"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// An application reaches the pages of a file only through a handle. So the pages of a closed file
// may outlast the lock, if the next OPEN drops them when the file has changed. See
// doc/design/locking.md#pages-of-closed-files.

// Stamp names the contents of a file whose lock is about to go. Each later change gives the file
// another stamp. The zero value matches no file, and means that the pages must not be kept.
type Stamp struct {
	DataVersion uint64
	MetaSeq     uint64 // a release, a stage and a punch of offline blocks change only this
}

// keptGroup says which files of a group may keep their pages, and which have done so.
type keptGroup struct {
	readable  GroupBits // an application has opened them for reading
	stored    GroupBits // writeback may have failed, so their pages may differ from the file
	tails     GroupBits // the kernel may have a valid last page of them; see lastpage.go
	inherited GroupBits // they may have handles that an earlier daemon has opened
	unpruned  GroupBits // the kernel may have names of them that another mount has removed
	asked     GroupBits // another mount has asked for the inodes in use since they were last opened

	stamps map[format.Ino]Stamp // the files that may have pages from an earlier grant
}

// forget follows the last reference of the kernel to ino.
func (k *keptGroup) forget(ino format.Ino) {
	for _, bits := range [...]*GroupBits{&k.readable, &k.stored, &k.tails, &k.inherited, &k.unpruned, &k.asked} {
		bits.Clear(ino)
	}
	delete(k.stamps, ino)
}

// withKept calls fn under the mutex of the shard, unless the group of ino has no keptGroup. fn
// also gets the number of handles of ino.
func (r *Refs) withKept(ino format.Ino, fn func(k *keptGroup, handles int32)) {
	s := r.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[group(ino)]; g != nil && g.kept != nil {
		fn(g.kept, s.open[ino])
	}
}

// AddHandle precedes the reply that gives the kernel a handle of a file. It reports whether the
// file may have pages from an earlier grant. Unless the caller has just created the file or dropped
// its pages, it must use [Call.Open].
func (r *Refs) AddHandle(ino format.Ino, reads bool) (kept Stamp, hasKept bool) {
	s := r.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = make(map[format.Ino]int32)
	}
	s.open[ino]++
	g := s.groups[group(ino)]
	if g == nil || g.kept == nil && !reads {
		return kept, false
	}
	if g.kept == nil {
		g.kept = new(keptGroup)
	}
	if reads {
		g.kept.readable.Set(ino)
	}
	g.kept.asked.Clear(ino)
	kept, hasKept = g.kept.stamps[ino]
	return kept, hasKept
}

// DropHandle undoes [Refs.AddHandle] or [Call.Open].
func (r *Refs) DropHandle(ino format.Ino) {
	s := r.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[ino] > 1 {
		s.open[ino]--
	} else {
		delete(s.open, ino)
	}
}

// Open precedes the reply to an OPEN. It counts the handle first, so that each revocation from then
// on drops the pages. It removes the stamp last, so that a concurrent OPEN compares it too.
func (c *Call) Open(ino format.Ino, reads bool) error {
	r := c.Rules
	kept, hasKept := r.Refs.AddHandle(ino, reads)
	if !hasKept {
		return nil
	}
	lk, err := r.locks.Acquire(c.Context, lock.InodeGroup(ino), format.LockRead)
	if err != nil {
		r.Refs.DropHandle(ino)
		return err
	}
	f, err := c.Operation.Inode(lk, ino)
	r.Release(lk, ino, format.LockRead, 0)
	if err != nil || kept == (Stamp{}) || kept != f.Stamp {
		r.dropPages(ino)
	}
	r.Refs.dropStamp(ino)
	return nil
}

func (r *Refs) dropStamp(ino format.Ino) {
	r.withKept(ino, func(k *keptGroup, _ int32) { delete(k.stamps, ino) })
}

// keepPages reports whether the pages of an inode may outlast lk, and records their stamp if so.
func (r *Rules) keepPages(lk *lock.Lock, ino format.Ino) (keep bool) {
	f, inMemory := r.volume.CachedInode(lk, ino)
	r.Refs.withKept(ino, func(k *keptGroup, handles int32) {
		switch old, hasKept := k.stamps[ino]; {
		case handles > 0 || k.inherited.Has(ino) || !k.readable.Has(ino) || r.keepsNoPages.Load():
		case k.stored.Has(ino):
			k.stored.Clear(ino)
			k.readable.Clear(ino)
		case hasKept && inMemory && old != f.Stamp:
			k.stamps[ino] = Stamp{} // an OPEN may arrive before the pages are gone
		case hasKept:
			keep = old != Stamp{}
		case inMemory && f.Stamp != Stamp{}:
			if k.stamps == nil {
				k.stamps = make(map[format.Ino]Stamp)
			}
			k.stamps[ino] = f.Stamp
			k.unpruned.Set(ino)
			keep = true
		}
	})
	return keep
}

// hasKeptPages reports whether pruning ino would drop pages that the next OPEN may use.
func (r *Refs) hasKeptPages(ino format.Ino) (has bool) {
	r.withKept(ino, func(k *keptGroup, _ int32) { has = k.stamps[ino] != Stamp{} })
	return has
}

// InUse returns the inodes of a group that the kernel refers to. It also makes the kernel forget
// those that it only caches, which a later result shows.
//
// The question does not say which inode another mount wants to delete, but that mount repeats it if
// the inode is in use. So a file with kept pages goes at the second question since it was last
// opened, and that result already shows it.
func (r *Rules) InUse(grp uint64) GroupBits {
	if r.kernel == nil {
		return r.Refs.Bits(grp)
	}
	var due []format.Ino
	inos := slices.DeleteFunc(r.Refs.List(grp), func(ino format.Ino) (stays bool) {
		r.Refs.withKept(ino, func(k *keptGroup, _ int32) {
			switch {
			case k.stamps[ino] == Stamp{}:
			case k.asked.Has(ino):
				due = append(due, ino)
			default:
				k.asked.Set(ino)
				stays = true
			}
		})
		return stays
	})
	if len(inos) > 0 {
		r.kernel.Prune(inos)
	}
	if len(due) > 0 && r.kernel.Prunes() {
		r.dropFor(lateTime, due, r.dropAttributes) // waits for the FORGET of those that have gone
	}
	return r.Refs.Bits(grp)
}

// Evict makes the kernel forget those of the inodes that it only caches, and waits for that.
func (r *Rules) Evict(inos []format.Ino) {
	if len(inos) > 0 && r.kernel != nil && r.kernel.Prunes() {
		r.kernel.Prune(inos)
		r.dropFor(lateTime, inos, r.dropAttributes)
	}
}

// Unlinked is [Refs.Unlinked]. A name that another mount has removed or renamed would keep the file
// in the kernel, so Unlinked also prunes a file that a revocation has left there.
func (r *Rules) Unlinked(ino format.Ino) (unused bool) {
	var unpruned bool
	r.Refs.withKept(ino, func(k *keptGroup, _ int32) { unpruned = k.unpruned.Has(ino) })
	if unpruned {
		r.tasks.Go(func() { r.kernel.Prune([]format.Ino{ino}) })
	}
	return r.Refs.Unlinked(ino)
}

// DropKeptPages drops all pages that no lock covers, since the next daemon would trust them.
// Revocations then keep none until [Rules.ResumeKeeping].
func (r *Rules) DropKeptPages() {
	if r.keepsNoPages.Swap(true) {
		return
	}
	for _, grp := range r.Refs.Groups() {
		var inos, unpruned []format.Ino
		r.Refs.withKept(format.Ino(grp*format.LockGroup), func(k *keptGroup, _ int32) {
			unpruned = k.unpruned.list(grp)
			inos = slices.Collect(maps.Keys(k.stamps))
		})
		for _, ino := range inos {
			r.dropPages(ino)
			r.Refs.dropStamp(ino)
		}
		if len(unpruned) > 0 {
			r.kernel.Prune(unpruned)
		}
	}
}

// ResumeKeeping undoes [Rules.DropKeptPages].
func (r *Rules) ResumeKeeping() { r.keepsNoPages.Store(false) }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"slices"

	"scoutfs/format"
)

// State is what a new daemon needs of [Rules] to serve the same kernel.
type State struct {
	Groups  []GroupState
	Many    map[format.Ino]uint64 // counts that do not fit in a word
	Lost    []format.Ino          // inodes in use whose last link another mount has removed
	Writers map[format.Ino]int    // writable handles
}

// GroupState has the kernel's references to the inodes of a group.
type GroupState struct {
	Nr    uint64
	Words []uint32 // encoded like refGroup.list
	Dirs  bool
}

// State returns the state of a mount that serves no call.
func (r *Rules) State() *State {
	s := &State{Many: map[format.Ino]uint64{}, Writers: map[format.Ino]int{}}
	for i := range r.Refs.shards {
		r.Refs.shards[i].save(s)
	}
	for i := range r.writers.shards {
		w := &r.writers.shards[i]
		w.mu.Lock()
		maps.Copy(s.Writers, w.n)
		w.mu.Unlock()
	}
	return s
}

func (s *refShard) save(to *State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(to.Many, s.many)
	to.Lost = slices.AppendSeq(to.Lost, maps.Keys(s.lost))
	for nr, g := range s.groups {
		words := make([]uint32, 0, g.n)
		g.each(func(nr uint32, w refWord) {
			if w >= refOne {
				words = append(words, nr<<refNrShift|uint32(w&^(refBusy|refAgain)))
			}
		})
		if len(words) > 0 {
			to.Groups = append(to.Groups, GroupState{nr, words, g.dirs})
		}
	}
}

func (s *refShard) restore(from *GroupState, many map[format.Ino]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups == nil {
		s.groups, s.many = make(map[uint64]*refGroup), make(map[format.Ino]uint64)
	}
	g := &refGroup{dirs: from.Dirs, kept: new(keptGroup)}
	for _, x := range from.Words {
		g.set(x>>refNrShift, refWord(x))
		g.kept.inherited.Set(format.Ino(x >> refNrShift))
		g.kept.tails.Set(format.Ino(x >> refNrShift))
		if ino := format.Ino(from.Nr*format.LockGroup + uint64(x>>refNrShift)); refWord(x)>>refShift == refMany {
			s.many[ino] = many[ino]
		}
	}
	s.groups[from.Nr] = g
}

// Restore continues from a state, before the first call.
func (r *Rules) Restore(s *State) {
	r.Refs.doubt(format.RootIno)
	for i := range s.Groups {
		r.Refs.shard(format.Ino(s.Groups[i].Nr*format.LockGroup)).restore(&s.Groups[i], s.Many)
		r.Refs.markStale(s.Groups[i].Nr, false, nil)
	}
	for _, ino := range s.Lost {
		r.Refs.update(ino, func(e ref) ref {
			r.Refs.shard(ino).loseLocked(ino)
			return e
		})
	}
	for ino, n := range s.Writers {
		r.writers.shard(ino).add(ino, n)
		r.writers.shard(ino).setMappable(ino, mapping{}) // the state does not say which handles can read
	}
}

// CacheState is what a new daemon needs of a [Cache].
type CacheState struct {
	Invalidated []uint64
	Listings    map[format.Ino]uint64 // the handles that use the pages of directories
	Appends     map[format.Ino]int32  // the threads whose append may have further WRITEs
}

// State returns the state of a cache whose connection is frozen.
func (k *Cache) State() CacheState {
	s := CacheState{Listings: k.listings.handles(), Appends: k.appends.threads()}
	for i := range k.invalidated {
		s.Invalidated = append(s.Invalidated, k.invalidated[i].Load())
	}
	return s
}

// Restore continues from a state.
func (k *Cache) Restore(s CacheState) {
	k.listings.reset(s.Listings)
	k.askers.inherit()
	for ino, thread := range s.Appends {
		k.appends.open(ino, thread)
		k.appends.noteServed(ino)
	}
	for i := range k.invalidated {
		k.invalidated[i].Store(s.Invalidated[i])
	}
}

// RestoreWriters continues with the writable handles of [State]. The last daemon may have dropped
// and read any of their pages while a WRITE was on its way.
func (k *Cache) RestoreWriters(handles map[format.Ino]int) {
	for ino, n := range handles {
		k.transfers.addWriters(ino, n, true)
		k.DoubtEnd(ino, 0)
		s, all := k.transfers.shard(ino), &Transfer{ino: ino, to: maxOffset}
		s.mu.Lock()
		r := s.rereads[ino]
		r.since = byteRange{all.from, all.to}
		s.setRereadLocked(ino, r)
		s.noteReadLocked(all)
		s.mu.Unlock()
	}
}

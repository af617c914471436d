// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"maps"
	"slices"
	"time"

	"scoutfs/format"
)

// ErrRestart is the error of a call that would wait for archived data or space during
// [Volume.RestartWaits]. The call can be repeated.
var ErrRestart = errors.New("volume: the call has to be repeated")

// PausingKernel is a [KernelCache] whose requests may be held back.
type PausingKernel interface {
	KernelCache
	// BeginRevocation lets requests for pages and sizes be served before the invalidations, and until end is called.
	BeginRevocation() (end func())
}

// State is what a volume knows beyond its committed items: a new program needs it to serve the same kernel.
type State struct {
	Groups  []GroupState
	Many    map[format.Ino]uint64 // counts that do not fit in a word
	Lost    []format.Ino          // in use, and another mount has removed their last link
	Writers map[format.Ino]int    // writable handles

	Queued, Postponed []format.Ino // to be deleted or truncated
	Growing           map[format.Ino]uint64
	Atimes            []AtimeState
	InoPools          [2]struct {
		Next format.Ino
		N    uint64
	}
}

// GroupState has the kernel's references to the inodes of a group.
type GroupState struct {
	Nr    uint64
	Words []uint32 // as the list of a refGroup
	Dirs  bool
}

// AtimeState is a time of last access that no item has yet.
type AtimeState struct {
	Ino      format.Ino
	At, Item format.Timespec
}

// End is the position at which the listing ends, 0 if it has not begun.
func (l *Listing) End() uint64 { return l.end.Load() }

// SetEnd continues the listing of an earlier program.
func (l *Listing) SetEnd(end uint64) { l.end.Store(end) }

// PauseWork starts no more queued deletions, updates of sizes or batches of access times until
// ResumeWork, and reports whether none runs.
func (v *Volume) PauseWork() (idle bool) { return v.work.Pause() }

// ResumeWork undoes PauseWork.
func (v *Volume) ResumeWork() { v.work.Resume() }

// RestartWaits makes calls that block for archived data or space fail with [ErrRestart], now and
// until stop is called. Deferred reads go on waiting.
func (v *Volume) RestartWaits() (stop func()) {
	w := &v.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.restart == nil {
		w.restart = make(chan struct{})
	}
	close(w.restart)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.restart = nil
	}
}

// restarted returns a channel that is closed when t has to end with ErrRestart.
func (w *waiters) restarted(t *waiter) <-chan struct{} {
	if t.op == waitPages { // another call ends that wait soon
		return nil
	}
	return w.onRestart()
}

// onRestart returns a channel that RestartWaits closes.
func (w *waiters) onRestart() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.restart == nil {
		w.restart = make(chan struct{})
	}
	return w.restart
}

// State returns the state of a volume that serves no call, and whose work is paused.
func (v *Volume) State() *State {
	s := &State{Many: map[format.Ino]uint64{}, Writers: map[format.Ino]int{}, Growing: map[format.Ino]uint64{}}
	for i := range v.refs.shards {
		v.refs.shards[i].save(s)
	}
	for i := range v.writers.shards {
		w := &v.writers.shards[i]
		w.mu.Lock()
		maps.Copy(s.Writers, w.n)
		w.mu.Unlock()
	}
	for i := range v.atimes.shards {
		a := &v.atimes.shards[i]
		a.mu.Lock()
		for ino, t := range a.m {
			s.Atimes = append(s.Atimes, AtimeState{ino, t.at, t.item})
		}
		a.mu.Unlock()
	}
	for i := range v.inos {
		p := &v.inos[i]
		p.mu.Lock()
		s.InoPools[i].Next, s.InoPools[i].N = p.next, p.n
		p.mu.Unlock()
	}
	v.orphans.mu.Lock()
	s.Queued, s.Postponed = slices.Clone(v.orphans.queue), slices.Clone(v.orphans.later)
	v.orphans.mu.Unlock()
	v.growth.mu.Lock()
	defer v.growth.mu.Unlock()
	for _, g := range v.growth.groups {
		maps.Copy(s.Growing, g.sizes)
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
	g := &refGroup{dirs: from.Dirs}
	for _, x := range from.Words {
		g.set(x>>refNrShift, refWord(x))
		if ino := format.Ino(from.Nr*format.LockGroup + uint64(x>>refNrShift)); refWord(x)>>refShift == refMany {
			s.many[ino] = many[ino]
		}
	}
	s.groups[from.Nr] = g
}

// restore continues from a state, before the background work begins.
func (v *Volume) restore(s *State) {
	v.inherited = true
	for i := range s.Groups {
		v.refs.shard(format.Ino(s.Groups[i].Nr*format.LockGroup)).restore(&s.Groups[i], s.Many)
		v.refs.markStale(s.Groups[i].Nr, false)
	}
	for _, ino := range s.Lost {
		v.refs.update(ino, func(e ref) ref {
			v.refs.shard(ino).loseLocked(ino)
			return e
		})
	}
	for ino, n := range s.Writers {
		v.writers.shard(ino).add(ino, n)
	}
	for _, a := range s.Atimes {
		v.atimes.set(a.Ino, atime{a.At, a.Item}, true)
	}
	for i := range v.inos {
		p := &v.inos[i]
		p.mu.Lock()
		p.next, p.n = s.InoPools[i].Next, s.InoPools[i].N
		p.mu.Unlock()
	}
	for _, ino := range s.Queued {
		v.orphans.push(ino)
	}
	v.orphans.postpone(s.Postponed...)
	g := &v.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	g.groups = make(map[uint64]*growing)
	for ino, size := range s.Growing {
		if g.groups[group(ino)] == nil {
			g.groups[group(ino)] = &growing{sizes: map[format.Ino]uint64{}, due: time.Now()}
		}
		g.groups[group(ino)].sizes[ino] = size
	}
}

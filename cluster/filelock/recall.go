// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"slices"

	"scoutfs/format"
)

// delegation lets a mount grant the locks of a file up to a mode. It stands for all locks of that
// mount in the file, of which the server has no record meanwhile.
type delegation struct {
	mode     Mode
	recalled bool
	watch    *request // the server recalls by answering this; nil before it arrives and after the answer
}

// recall asks the mount for the delegation, now or when its watch arrives.
func (d *delegation) recall() {
	d.recalled = true
	if d.watch != nil {
		d.watch.answer(done)
		d.watch = nil
	}
}

// delegationOf returns nil if the mount has no delegation. f may be nil.
func (f *serverFile) delegationOf(rid format.Rid) *delegation {
	if f == nil {
		return nil
	}
	return f.delegations[rid]
}

// recall recalls the delegations that may hide a lock in the way of r, and reports whether there
// are any. f may be nil.
func (f *serverFile) recall(r *request) (found bool) {
	if f == nil {
		return false
	}
	for _, d := range f.delegations {
		if max(d.mode, r.Mode) == Exclusive {
			d.recall()
			found = true
		}
	}
	return found
}

// delegate gives the file to the mount of a request that has succeeded, if the mount wants that
// and no other one needs the file. It returns the mode of the delegation.
func (s *Server) delegate(r *request) Mode {
	if r.wanted == Unlocked {
		return Unlocked
	}
	f := s.file(r.file())
	if len(f.waiters)+len(f.postponed) > 0 {
		return Unlocked
	}
	mode := r.wanted
	hasOthers := len(f.delegations) > 0
	for _, h := range f.holders {
		hasOthers = hasOthers || h.owner.rid != r.rid
		if _, found := h.spans.first(WholeFile, Exclusive); found {
			mode = Exclusive
		}
	}
	if mode == Exclusive && hasOthers {
		return Unlocked
	}
	s.dropHolders(f, r.rid)
	if f.delegations == nil {
		f.delegations = map[format.Rid]*delegation{}
	}
	f.delegations[r.rid] = &delegation{mode: mode}
	s.mounts[r.rid].used++
	return mode
}

// watch keeps a request until the delegation of a file is recalled or returned.
func (s *Server) watch(r *request, key fileKey) {
	d := s.files[key].delegationOf(r.rid)
	if d == nil || d.recalled || d.watch != nil {
		r.answer(done)
		return
	}
	d.watch = r
}

// takeBack records the locks that a mount has under a delegation. A mark follows the last one, and
// ends the delegation.
func (s *Server) takeBack(rid format.Rid, locks []Lock) verb {
	result := done
	for i, l := range locks {
		f := s.files[l.file()]
		switch d := f.delegationOf(rid); {
		case d == nil:
			continue
		case l == l.file().mark():
			d.recall()
			delete(f.delegations, rid)
			s.mounts[rid].used--
		case !s.record(rid, &l):
			result = refused
		}
		if f.delegations[rid] == nil || isLastOfFile(locks, i) {
			s.wake(l.file())
		}
	}
	return result
}

// decidePostponed decides the requests of a file that wait for no delegation any more, the oldest
// first. The later ones stay in the list meanwhile, so that the file is not delegated before them.
func (s *Server) decidePostponed(f *serverFile) {
	for len(f.postponed) > 0 && !f.recall(f.postponed[0]) {
		r := f.postponed[0]
		f.postponed[0] = nil
		f.postponed = f.postponed[1:]
		s.forget(r)
		s.decide(r)
	}
}

// dropHolders removes the locks of a mount from a file, and reports whether there were any.
func (s *Server) dropHolders(f *serverFile, rid format.Rid) bool {
	before := len(f.holders)
	f.holders = slices.DeleteFunc(f.holders, func(h *serverHolder) bool {
		if h.owner.rid == rid {
			s.mounts[rid].used -= len(h.spans)
		}
		return h.owner.rid == rid
	})
	return len(f.holders) < before
}

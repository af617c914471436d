// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// predecessors finds, for files that have no data in the stores, the last files that had their
// names and have data there. A file of the same owner that had the same path counts too.
//
// It goes back one dump at a time. A dump that lacks a name ends the search for it, so a file that
// is merely new costs only the dumps since it was made.
type predecessors struct {
	tree    *Tree
	names   *spill.Map // all that were wanted
	wanted  *spill.Map // the names that are still searched for
	byPath  *spill.Map // the wanted links, keyed by path and owner, since a directory may have been replaced too
	isHeld  *spill.Map // the names that any inode of the dump has that was read last
	holders *spill.Map // keyed by name and rank
	found   *Entries
}

// holder says that an inode had a name when an entry was made.
type holder struct {
	Ino         format.Ino
	Link        container.Link
	IsElsewhere bool // it had only the path, in another directory
}

// newPredecessors starts a search.
func (t *Tree) newPredecessors() *predecessors {
	m := t.Space.NewMap
	return &predecessors{t, m(), m(), m(), m(), m(), t.NewSet()}
}

func ownedPath(l container.Link, uid uint32) string { return string(l.Path) + spill.Key(uint64(uid)) }

// want adds a name of a file to the search.
func (s *predecessors) want(l container.Link, uid uint32) {
	s.names.Put(NameOf(l).key(), "")
	s.wanted.Put(NameOf(l).key(), "")
	s.byPath.Put(ownedPath(l, uid), s.tree.encode(l))
}

func isEmpty(m *spill.Map) bool {
	for range m.Scan("") {
		return false
	}
	return true
}

// each searches, and calls fn for each file that it finds.
func (s *predecessors) each(ctx context.Context, fn func(Node) error) error {
	t := s.tree
	for i, last := t.base, uncovered; i >= -1 && !isEmpty(s.wanted) && ctx.Err() == nil; i, last = i-1, i {
		isWhole, left := s.read(ctx, i, last), t.Space.NewMap()
		for name := range s.wanted.Scan("") {
			if s.lastHolder(name) == nil && (!isWhole || s.isHeld.Has(name)) {
				left.Put(name, "")
			}
		}
		s.wanted.Clear()
		s.wanted = left
	}
	answers := t.Space.NewMap()
	for name := range s.names.Scan("") {
		if h := s.lastHolder(name); h != nil {
			answers.Put(InoKey(h.Ino)+name, t.encode(h))
		}
	}
	for e := range s.found.All() {
		p := Node{Entry: e, Fate: Predecessor}
		e.Links = nil
		for _, text := range answers.Scan(InoKey(e.Ino)) {
			if h := new(holder); t.decode(text, h) {
				p.IsElsewhere, e.Links = p.IsElsewhere || h.IsElsewhere, append(e.Links, h.Link)
			}
		}
		if err := cmp.Or(ctx.Err(), t.Err()); err != nil {
			return err
		}
		if e.Links == nil {
			continue
		}
		if p.Names = len(e.Links); p.IsElsewhere {
			MakePrivate(e)
		}
		if err := fn(p); err != nil {
			return err
		}
	}
	return cmp.Or(ctx.Err(), t.Err())
}

// read reads dump i, unless i is -1, and the objects after it up to a period. It reports
// whether the dump had all inodes.
func (s *predecessors) read(ctx context.Context, i, last int) bool {
	t := s.tree
	if t.browser != nil {
		return s.browse(ctx, i)
	}
	list := t.neededOf(ctx, i+1, last)
	if i < 0 {
		list = t.withoutOldCold(ctx, list)
	}
	t.readIndexes(ctx, list, s.offer)
	if i < 0 {
		return false
	}
	s.isHeld.Clear()
	return t.collect(ctx, t.dumps[i], s.isCandidate, s.add) && !t.dumps[i].isPartial()
}

// browse is [predecessors.read] through the guides.
func (s *predecessors) browse(ctx context.Context, i int) bool {
	t := s.tree
	ask := func(from section) {
		q := NewSelection()
		for _, text := range s.byPath.Scan("") {
			var l container.Link
			if !t.decode(text, &l) || !s.wanted.Has(NameOf(l).key()) {
				continue
			}
			parent := strings.TrimSuffix(string(l.Path), NameOf(l).Base)
			for _, dir := range append(t.scan(ctx, from, pathRecord+parent+"\x00"), l.Dir) {
				q.With(Name{dir, NameOf(l).Base})
			}
		}
		t.readSection(ctx, from, question{names: q}, s.offer)
	}
	for _, from := range t.objectsAfter(ctx, i) {
		ask(from)
	}
	from, ok := t.dumpSection(ctx, i)
	if ok {
		s.isHeld.Clear()
		ask(from)
	}
	return ok && !t.dumps[i].isPartial()
}

func (s *predecessors) offer(e *container.Entry) {
	if s.isCandidate(e) {
		s.add(e)
	}
}

// MakePrivate takes from all users but the owner the right to use a file.
func MakePrivate(e *container.Entry) {
	e.Mode &^= 0o77
	e.Xattrs = slices.DeleteFunc(e.Xattrs, func(x container.Xattr) bool { return x.Name == "system.posix_acl_access" })
}

// held returns the wanted names that an entry has.
func (s *predecessors) held(e *container.Entry) (list []holder) {
	for _, l := range e.Links {
		var now container.Link
		if s.wanted.Has(NameOf(l).key()) {
			list = append(list, holder{e.Ino, l, false})
		} else if text, ok := s.byPath.Get(ownedPath(l, e.UID)); ok && s.tree.decode(text, &now) &&
			s.wanted.Has(NameOf(now).key()) {
			list = append(list, holder{e.Ino, now, true})
		}
	}
	return list
}

func (s *predecessors) isCandidate(e *container.Entry) (ok bool) {
	if s.tree.IsLate(e) {
		return false
	}
	for _, h := range s.held(e) {
		s.isHeld.Put(NameOf(h.Link).key(), "")
		ok = true
	}
	return ok && e.HasData() && len(e.Copies) > 0
}

func (s *predecessors) add(e *container.Entry) {
	for _, h := range s.held(e) {
		s.holders.Put(NameOf(h.Link).key()+Rank(e), s.tree.encode(h))
	}
	s.found.Add(e)
}

// lastHolder judges each inode by all its entries: an old one does not know that its copy dissents.
func (s *predecessors) lastHolder(name string) *holder {
	for _, text := range s.holders.Scan(name) {
		if h := new(holder); s.tree.decode(text, h) {
			if e := s.found.Get(h.Ino); e != nil && s.tree.CanRestore(e) {
				return h
			}
		}
	}
	return nil
}

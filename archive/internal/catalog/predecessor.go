// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// Name is a name in a directory.
type Name struct {
	Dir  format.Ino
	Base string
}

// NameOf returns the name of a link.
func NameOf(l container.Link) Name {
	return Name{l.Dir, string(l.Path[strings.LastIndexByte(string(l.Path), '/')+1:])}
}

// key returns a string that starts no other key.
func (n Name) key() string { return spill.Key(uint64(n.Dir), uint64(len(n.Base))) + n.Base }

// Predecessors finds, for files that have no data in the stores, the last files that had their
// names and have data there. A file of the same owner that had the same path counts too.
//
// It goes back one dump at a time. A dump that lacks a name ends the search for it, so a file that
// is merely new costs only the dumps since it was made.
type Predecessors struct {
	catalog *Catalog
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

// Predecessor is a file that another has replaced. Its links are the names that it should get.
type Predecessor struct {
	*container.Entry
	// IsElsewhere says that it was in another directory, which may have admitted fewer users.
	IsElsewhere bool
}

// NewPredecessors starts a search.
func (c *Catalog) NewPredecessors() *Predecessors {
	m := c.Space.NewMap
	return &Predecessors{c, m(), m(), m(), m(), m(), c.NewSet()}
}

func ownedPath(l container.Link, uid uint32) string { return string(l.Path) + spill.Key(uint64(uid)) }

// Want adds a name of a file to the search.
func (s *Predecessors) Want(l container.Link, uid uint32) {
	s.names.Put(NameOf(l).key(), "")
	s.wanted.Put(NameOf(l).key(), "")
	s.byPath.Put(ownedPath(l, uid), s.catalog.encode(l))
}

func isEmpty(m *spill.Map) bool {
	for range m.Scan("") {
		return false
	}
	return true
}

// Each searches, and calls fn for each file that it finds.
func (s *Predecessors) Each(ctx context.Context, fn func(Predecessor) error) error {
	c := s.catalog
	for i, last := c.base, uncovered; i >= -1 && !isEmpty(s.wanted) && ctx.Err() == nil; i, last = i-1, i {
		isWhole, left := s.read(ctx, i, last), c.Space.NewMap()
		for name := range s.wanted.Scan("") {
			if s.lastHolder(name) == nil && (!isWhole || s.isHeld.Has(name)) {
				left.Put(name, "")
			}
		}
		s.wanted.Clear()
		s.wanted = left
	}
	answers := c.Space.NewMap()
	for name := range s.names.Scan("") {
		if h := s.lastHolder(name); h != nil {
			answers.Put(InoKey(h.Ino)+name, c.encode(h))
		}
	}
	for e := range s.found.All() {
		p := Predecessor{Entry: e}
		e.Links = nil
		for _, text := range answers.Scan(InoKey(e.Ino)) {
			if h := new(holder); c.decode(text, h) {
				p.IsElsewhere, e.Links = p.IsElsewhere || h.IsElsewhere, append(e.Links, h.Link)
			}
		}
		if err := env.First(ctx.Err(), c.Err()); err != nil {
			return err
		}
		if e.Links == nil {
			continue
		}
		if err := fn(p); err != nil {
			return err
		}
	}
	return env.First(ctx.Err(), c.Err())
}

// read reads dump i, unless i is -1, and the objects after it up to a period. It reports
// whether the dump had all inodes.
func (s *Predecessors) read(ctx context.Context, i, last int) bool {
	c := s.catalog
	list := c.neededOf(ctx, i+1, last)
	if i < 0 {
		list = c.withoutOldCold(ctx, list)
	}
	c.readIndexes(ctx, list, func(e *container.Entry) {
		if s.isCandidate(e) {
			s.add(e)
		}
	})
	if i < 0 {
		return false
	}
	s.isHeld.Clear()
	return c.collect(ctx, c.dumps[i], s.isCandidate, s.add) && !c.dumps[i].isPartial()
}

// held returns the wanted names that an entry has.
func (s *Predecessors) held(e *container.Entry) (list []holder) {
	for _, l := range e.Links {
		var now container.Link
		if s.wanted.Has(NameOf(l).key()) {
			list = append(list, holder{e.Ino, l, false})
		} else if text, ok := s.byPath.Get(ownedPath(l, e.UID)); ok && s.catalog.decode(text, &now) &&
			s.wanted.Has(NameOf(now).key()) {
			list = append(list, holder{e.Ino, now, true})
		}
	}
	return list
}

func (s *Predecessors) isCandidate(e *container.Entry) (ok bool) {
	if s.catalog.IsLate(e) {
		return false
	}
	for _, h := range s.held(e) {
		s.isHeld.Put(NameOf(h.Link).key(), "")
		ok = true
	}
	return ok && e.HasData() && len(e.Copies) > 0
}

func (s *Predecessors) add(e *container.Entry) {
	for _, h := range s.held(e) {
		s.holders.Put(NameOf(h.Link).key()+Rank(e), s.catalog.encode(h))
	}
	s.found.Add(e)
}

// lastHolder judges each inode by all its entries: an old one does not know that its copy dissents.
func (s *Predecessors) lastHolder(name string) *holder {
	for _, text := range s.holders.Scan(name) {
		if h := new(holder); s.catalog.decode(text, h) {
			if e := s.found.Get(h.Ino); e != nil && s.catalog.CanRestore(e) {
				return h
			}
		}
	}
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"maps"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/format"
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

// search is the state of [Catalog.Predecessors].
type search struct {
	*Catalog
	wanted  map[Name]bool
	byPath  map[ownedPath]container.Link // the wanted names again, since a directory may have been replaced too
	isHeld  map[Name]bool                // by any inode of the dump that was read last
	found   Entries
	holders map[Name][]holder
}

type ownedPath struct {
	path container.Name
	uid  uint32
}

// holder says that an inode had a name when an entry was made.
type holder struct {
	entry       *container.Entry
	link        container.Link
	isElsewhere bool // it had only the path, in another directory
}

// Predecessor is a file that another has replaced. Its links are the names that it should get.
type Predecessor struct {
	*container.Entry
	// IsElsewhere says that it was in another directory, which may have admitted fewer users.
	IsElsewhere bool
}

// Predecessors returns, for files that have no data in the stores, the last files that had their
// names and have data there. A file of the same owner that had the same path counts too.
//
// It goes back one dump at a time. A dump that lacks a name ends the search for it, so a file that
// is merely new costs only the dumps since it was made.
func (c *Catalog) Predecessors(ctx context.Context, files []*container.Entry) (list []*Predecessor, _ error) {
	s := &search{
		Catalog: c, wanted: make(map[Name]bool), byPath: make(map[ownedPath]container.Link),
		isHeld: make(map[Name]bool), found: make(Entries), holders: make(map[Name][]holder),
	}
	var names []Name
	for _, e := range files {
		for _, l := range e.Links {
			names, s.wanted[NameOf(l)], s.byPath[ownedPath{l.Path, e.UID}] = append(names, NameOf(l)), true, l
		}
	}
	for i, last := c.base, uncovered; i >= -1 && len(s.wanted) > 0; i, last = i-1, i {
		isWhole := s.read(ctx, i, last)
		maps.DeleteFunc(s.wanted, func(name Name, _ bool) bool {
			return s.lastHolder(name) != nil || isWhole && !s.isHeld[name]
		})
	}
	answers := make(map[format.Ino]*Predecessor)
	for _, name := range names {
		if h := s.lastHolder(name); h != nil {
			ino := h.entry.Ino
			if answers[ino] == nil {
				answers[ino] = &Predecessor{Entry: new(*s.found[ino])}
				answers[ino].Links, list = nil, append(list, answers[ino])
			}
			answers[ino].IsElsewhere = answers[ino].IsElsewhere || h.isElsewhere
			answers[ino].Links = append(answers[ino].Links, h.link)
			delete(s.holders, name)
		}
	}
	return list, ctx.Err()
}

// read reads dump i, unless i is -1, and the objects after it up to a generation. It reports
// whether the dump had all inodes.
func (s *search) read(ctx context.Context, i, last int) bool {
	list := s.objectsOf(i+1, last)
	if i < 0 {
		list = s.withoutOldCold(list)
	}
	s.readIndexes(ctx, list, func(e *container.Entry) {
		if s.isCandidate(e) {
			s.add(e)
		}
	})
	if i < 0 {
		return false
	}
	clear(s.isHeld)
	entries, ok := s.collect(ctx, s.dumps[i], s.isCandidate)
	for _, e := range entries {
		s.add(e)
	}
	return ok && !s.dumps[i].isPartial()
}

// held returns the wanted names that an entry has.
func (s *search) held(e *container.Entry) (list []holder) {
	for _, l := range e.Links {
		if s.wanted[NameOf(l)] {
			list = append(list, holder{e, l, false})
		} else if now, ok := s.byPath[ownedPath{l.Path, e.UID}]; ok && s.wanted[NameOf(now)] {
			list = append(list, holder{e, now, true})
		}
	}
	return list
}

func (s *search) isCandidate(e *container.Entry) (ok bool) {
	for _, h := range s.held(e) {
		s.isHeld[NameOf(h.link)], ok = true, true
	}
	return ok && e.HasData() && len(e.Copies) > 0
}

func (s *search) add(e *container.Entry) {
	for _, h := range s.held(e) {
		s.holders[NameOf(h.link)] = append(s.holders[NameOf(h.link)], h)
	}
	s.found.add(e)
}

// lastHolder judges each inode by all its entries: an old one does not know that its copy dissents.
func (s *search) lastHolder(name Name) (last *holder) {
	for _, h := range s.holders[name] {
		if (last == nil || NewestFirst(h.entry, last.entry) < 0) && s.CanRestore(s.found[h.entry.Ino]) {
			last = &h
		}
	}
	return last
}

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

// Predecessors returns, for names whose files have no data in the stores, the last files that had
// these names and have data there. The links of each are the names that it is the answer for.
//
// It goes back one dump at a time. A dump that lacks a name ends the search for it, so a file that is
// merely new costs only the dumps since it was made.
func (c *Catalog) Predecessors(ctx context.Context, names []Name) (Entries, error) {
	wanted := make(map[Name]bool)
	for _, name := range names {
		wanted[name] = true
	}
	found := make(Entries)
	holders := make(map[Name]*container.Entry)
	links := make(map[Name]container.Link)
	isHeld := make(map[Name]bool)
	isCandidate := func(e *container.Entry) (ok bool) {
		for _, l := range e.Links {
			if wanted[NameOf(l)] {
				isHeld[NameOf(l)], ok = true, true
			}
		}
		return ok && e.HasData() && c.CanRestore(e)
	}
	add := func(e *container.Entry) {
		for _, l := range e.Links {
			if name := NameOf(l); wanted[name] && (holders[name] == nil || NewestFirst(e, holders[name]) < 0) {
				holders[name], links[name] = e, l
			}
		}
		found.add(e)
	}
	for i, last := c.base, uncovered; i >= -1 && len(wanted) > 0; i, last = i-1, i {
		list := c.objectsOf(i+1, last)
		if i < 0 {
			list = c.withoutOldCold(list)
		}
		c.readIndexes(ctx, list, func(e *container.Entry) {
			if isCandidate(e) {
				add(e)
			}
		})
		clear(isHeld)
		isWhole := false
		if i >= 0 {
			entries, ok := c.collect(ctx, c.dumps[i], isCandidate)
			for _, e := range entries {
				add(e)
			}
			isWhole = ok && !c.dumps[i].isPartial()
		}
		maps.DeleteFunc(wanted, func(name Name, _ bool) bool { return holders[name] != nil || isWhole && !isHeld[name] })
	}
	for _, e := range found {
		e.Links = nil
	}
	for _, name := range names {
		if e := holders[name]; e != nil {
			found[e.Ino].Links = append(found[e.Ino].Links, links[name])
			delete(holders, name)
		}
	}
	maps.DeleteFunc(found, func(_ format.Ino, e *container.Entry) bool { return e.Links == nil })
	return found, ctx.Err()
}

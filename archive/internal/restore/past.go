// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// past is a file or a tree as the archive knew it at the end of a timeline.
type past struct {
	timeline *catalog.Timeline
	all      *catalog.Directories

	// base is a directory of the volume, and above are the directories that were between it and the
	// name, from the top down.
	base  *dir
	above []*container.Entry
	name  catalog.Name // zero for the root
	// adopted is the inode that has the name now and had another one then, or 0.
	adopted format.Ino

	dirs    map[format.Ino]bool // the directories at and below the name
	unknown map[format.Ino]bool // directories below the path that have no entry
	files   *catalog.Entries
}

var errNotThen = fmt.Errorf("the archive knew nothing at that path at that time; "+
	"'scoutfs archive versions' lists the times of a file: %w", unix.ENOENT)

// findPast searches for what was at a path from the root.
func findPast(ctx context.Context, v env.Volume, tl *catalog.Timeline, top string) (*past, error) {
	p := &past{
		timeline: tl, all: tl.Directories(ctx, func(format.Ino) bool { return true }), files: tl.NewEntries(),
		dirs: make(map[format.Ino]bool), unknown: make(map[format.Ino]bool),
	}
	q, heir := catalog.NewSelection(), format.Ino(0)
	level := []format.Ino{format.RootIno}
	if top != "." {
		var ok bool
		if heir, ok = p.findParent(v, strings.Split(top, "/")); !ok {
			return nil, errNotThen
		}
		level = p.subdirs(q.With(p.name))
	}
	inodes := tl.NewInodes()
	if e := p.all.Get(heir); e != nil && len(level) == 0 && !tl.IsLate(e) {
		p.adopted, level = heir, []format.Ino{heir}
	} else if heir != 0 && len(level) == 0 {
		inodes.Add(heir)
	}
	for len(level) > 0 {
		parents := catalog.NewSelection()
		for _, ino := range level {
			if !p.dirs[ino] {
				p.dirs[ino], q.Dirs[ino], parents.Dirs[ino] = true, true, true
			}
		}
		if len(p.dirs) > catalog.MaxSelection {
			tl.DropGuides()
		}
		level = p.subdirs(parents)
	}
	named := p.all.At(top, true)
	p.all.Fetch(named)
	for _, ino := range named {
		if ino != format.RootIno && !p.all.IsKnown(ino) {
			p.unknown[ino], q.Dirs[ino] = true, true
		}
	}
	// A later entry may say that a file has left, or have the copy of its data.
	tl.Files(ctx, q, func(e *container.Entry) bool {
		if !tl.IsLate(e) && slices.ContainsFunc(e.Links, q.Has) {
			inodes.Add(e.Ino)
		}
		return false
	}, nil)
	tl.EntriesOf(ctx, inodes, func(e *container.Entry) {
		if !isDir(e) {
			p.files.Add(e)
		}
	})
	return p, p.checkTop(heir)
}

// checkTop fails if nothing had the name, unless the file that has it now had another one.
func (p *past) checkTop(heir format.Ino) error {
	if p.dirs[format.RootIno] {
		return nil
	}
	for e := range p.files.All() {
		if p.adopted == 0 {
			break
		}
		if slices.ContainsFunc(e.Links, func(l container.Link) bool { return catalog.NameOf(l) == p.name }) {
			p.adopted, p.dirs = 0, nil // a file had the name of today's directory
		}
	}
	for ino := range p.dirs {
		if e := p.all.Get(ino); e != nil && !p.timeline.IsLate(e) {
			return nil
		}
	}
	for e := range p.files.All() {
		if len(p.linksOf(e)) > 0 {
			return nil
		}
	}
	if e := p.files.Get(heir); e == nil || p.timeline.IsLate(e) {
		return errNotThen
	}
	p.adopted = heir
	return nil
}

// findParent follows the names from the root. If they lead nowhere, a directory on the path may
// have been renamed since, so it starts again from those of today. heir has the whole path now.
func (p *past) findParent(v env.Volume, names []string) (heir format.Ino, ok bool) {
	today := []*dir{{ino: format.RootIno, path: "."}}
	for i, name := range names {
		if p.timeline.IsAbandoned() { // only the names lead from its inodes to those of today
			break
		}
		st, err := v.Lookup(today[i].ino, name)
		if err == nil && i == len(names)-1 {
			heir = st.Ino
		}
		if err != nil || heir != 0 || st.Type() != unix.S_IFDIR {
			break
		}
		today = append(today, spot{today[i], name}.holding(st.Ino))
	}
	slices.Reverse(today[1:])
	for _, p.base = range today {
		if p.above = nil; p.base.depth > 0 && p.all.Get(p.base.ino) == nil {
			continue
		}
		p.name = catalog.Name{Dir: p.base.ino, Base: names[p.base.depth]}
		for _, next := range names[p.base.depth+1:] {
			e := p.lastOf(p.subdirs(catalog.NewSelection().With(p.name)))
			if e == nil {
				break
			}
			p.above, p.name = append(p.above, e), catalog.Name{Dir: e.Ino, Base: next}
		}
		if p.base.depth+len(p.above) == len(names)-1 {
			return heir, true
		}
	}
	return 0, false
}

// subdirs returns the directories that had a selected name. That includes those whose first entry
// is late, since a file may be copied before its directory.
func (p *past) subdirs(q catalog.Selection) []format.Ino {
	list := p.all.Named(q)
	p.all.Fetch(list)
	return slices.DeleteFunc(list, func(ino format.Ino) bool {
		e := p.all.Get(ino)
		return e == nil || ino == format.RootIno || len(e.Links) == 0 || !q.Has(e.Links[0])
	})
}

// lastOf returns the last of the directories that had one name, or nil.
func (p *past) lastOf(list []format.Ino) (last *container.Entry) {
	for _, ino := range list {
		if e := p.all.Get(ino); e != nil && (last == nil || p.timeline.IsCloser(e, last)) {
			last = e
		}
	}
	return last
}

// linksOf returns the names of an inode at and below the path.
func (p *past) linksOf(e *container.Entry) []container.Link {
	if e.Ino == p.adopted {
		return []container.Link{{Dir: p.name.Dir, Path: container.Name(p.name.Base)}}
	}
	return slices.DeleteFunc(slices.Clone(e.Links), func(l container.Link) bool {
		return !p.dirs[l.Dir] && !p.unknown[l.Dir] && catalog.NameOf(l) != p.name
	})
}

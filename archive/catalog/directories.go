// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"iter"
	"maps"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Directories finds the entries of directories when they are needed.
type Directories struct {
	timeline *Timeline
	ctx      context.Context
	keep     func(format.Ino) bool
	entries  *Entries
	places   *spill.Map // records as in a guide, of the entries that no guide knows
	fetched  map[format.Ino]bool
}

// Directories reads the directories that no guide knows. The result has entries only of those that
// keep accepts.
func (tl *Timeline) Directories(ctx context.Context, keep func(format.Ino) bool) *Directories {
	d := &Directories{tl, ctx, keep, tl.NewSet(), tl.Space.NewMap(), make(map[format.Ino]bool)}
	tl.readUnguided(ctx, func(e *container.Entry) bool { return isDir(e) && keep(e.Ino) },
		func(e *container.Entry) {
			for _, l := range e.Links {
				path, base := headLink{l.Dir, []byte(l.Path)}.split()
				d.places.Put(subdirKey(l.Dir, base, e.Ino), "")
				d.places.Put(pathKey(path, l.Dir), "")
			}
			d.entries.Add(e)
		})
	return d
}

// Fetch gets the entries of many directories at once.
func (d *Directories) Fetch(inos []format.Ino) {
	if !d.timeline.HasGuides() {
		return
	}
	var missing []format.Ino
	for _, ino := range inos {
		if !d.fetched[ino] && d.keep(ino) {
			missing, d.fetched[ino] = append(missing, ino), true
		}
	}
	slices.Sort(missing)
	d.timeline.readGuided(d.ctx, question{inodes: missing}, func(e *container.Entry) {
		if isDir(e) {
			d.entries.Add(e)
		}
	})
}

// Get is [Entries.Get].
func (d *Directories) Get(ino format.Ino) *container.Entry {
	d.Fetch([]format.Ino{ino})
	return d.entries.Get(ino)
}

// Loaded returns the entries that were read so far.
func (d *Directories) Loaded() iter.Seq[*container.Entry] { return d.entries.All() }

// Named returns the directories that may ever have had a selected name, in order.
func (d *Directories) Named(q Selection) []format.Ino { return d.scan(q.subdirPrefixes()) }

func (q Selection) subdirPrefixes() (prefixes []string) {
	for dir := range q.Dirs {
		prefixes = append(prefixes, subdirRecord+InoKey(dir))
	}
	for name := range q.Names {
		prefixes = append(prefixes, subdirRecord+InoKey(name.Dir)+hashKey(hashOf([]byte(name.Base))))
	}
	slices.Sort(prefixes)
	return prefixes
}

// At returns directories that entries name with a path from the root, in order. With isTree it
// includes those below. That is the only way to find a directory without an entry of its own.
func (d *Directories) At(path string, isTree bool) []format.Ino {
	if path += "/"; path == "./" {
		path = ""
	}
	path = path[:min(len(path), maxGuidePath)]
	if !isTree {
		path += "\x00"
	}
	return d.scan([]string{pathRecord + path})
}

func (d *Directories) scan(prefixes []string) []format.Ino {
	found := make(map[format.Ino]bool)
	for _, prefix := range prefixes {
		for key := range d.places.Scan(prefix) {
			found[format.Ino(lastNumber(key))] = true
		}
	}
	for _, g := range d.timeline.guides {
		for _, dir := range d.timeline.scan(d.ctx, section{guide: g}, prefixes...) {
			found[dir] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

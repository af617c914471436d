// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
)

// rebuild is one restore. Inode numbers in entries are those of the lost volume.
type rebuild struct {
	*builder
	catalog *catalog.Catalog
	holders map[catalog.Name]format.Ino // the last inode in memory that had a name and can be restored
	dirs    map[format.Ino]*dir         // by their old numbers; nil while a directory waits for its parent
	lacking []*container.Entry          // files whose data the destinations do not have
	lostDir *dir                        // nil until it is needed
}

// Rebuild makes all inodes of a catalog. It finishes what an interrupted call has begun.
func (m *Restorer) Rebuild(ctx context.Context, c *catalog.Catalog, r *env.Report) error {
	b := &rebuild{builder: m.newBuilder(ctx, c.Source, r), catalog: c, holders: make(map[catalog.Name]format.Ino)}
	b.dirs = map[format.Ino]*dir{format.RootIno: b.root}
	for _, e := range c.Entries.Sorted() {
		if !c.CanRestore(e) {
			continue
		}
		for _, l := range e.Links {
			b.holders[catalog.NameOf(l)] = cmp.Or(b.holders[catalog.NameOf(l)], e.Ino)
		}
	}
	if root := b.dirEntry(format.RootIno); root != nil {
		lost, err := b.fill(format.RootIno, root)
		if b.reportXattrs(".", lost); err != nil {
			b.fail("cannot restore the attributes of the root directory", ".", err)
		}
	}
	b.makeDirs()
	err := c.Each(ctx, func(e *container.Entry) error {
		switch {
		case isDir(e):
		case c.CanRestore(e):
			b.restoreFile(e, false)
		default:
			brief := &container.Entry{Ino: e.Ino, Seq: e.Seq, Seen: e.Seen, UID: e.UID, Links: e.Links}
			b.lacking = append(b.lacking, brief)
		}
		return b.stopped()
	})
	if err == nil {
		err = b.restorePredecessors()
	}
	if err != nil {
		return err
	}
	for _, old := range slices.Sorted(maps.Keys(b.dirs)) {
		if d, e := b.dirs[old], b.dirEntry(old); d != nil && e != nil {
			b.setTimes(d, e)
		}
	}
	return env.First(b.stopped(), m.env.Volume.Commit())
}

func (b *rebuild) dirEntry(old format.Ino) *container.Entry {
	if e := b.catalog.Entries[old]; e != nil && isDir(e) {
		return e
	}
	return nil
}

func (b *rebuild) holds(e *container.Entry, l container.Link) bool {
	return cmp.Or(b.holders[catalog.NameOf(l)], e.Ino) == e.Ino
}

// makeDirs first makes the directories that entries connect with the root, so that none of the
// directories that stand in for missing entries takes one of their names.
func (b *rebuild) makeDirs() {
	var all []*container.Entry
	children := make(map[format.Ino][]*container.Entry)
	for _, old := range slices.Sorted(maps.Keys(b.catalog.Entries)) { // a loop is cut at the same place each time
		if e := b.dirEntry(old); e != nil && old != format.RootIno {
			if all = append(all, e); len(e.Links) > 0 && b.holds(e, e.Links[0]) {
				children[e.Links[0].Dir] = append(children[e.Links[0].Dir], e)
			}
		}
	}
	connected := children[format.RootIno]
	for i := 0; i < len(connected); i++ {
		connected = append(connected, children[connected[i].Ino]...)
	}
	slices.SortStableFunc(all, func(x, y *container.Entry) int { return cmp.Compare(len(x.Path()), len(y.Path())) })
	for _, e := range slices.Concat(connected, all) {
		if _, isDone := b.dirs[e.Ino]; !isDone && b.stopped() == nil {
			b.restoreDir(e)
		}
	}
}

func (b *rebuild) restoreDir(e *container.Entry) {
	b.dirs[e.Ino] = nil
	makeAt := func(at spot, err error) (*dir, error) {
		if err != nil {
			return nil, err
		}
		d, _, err := b.makeDir(e, at, nil, func(o *occupant) error {
			if b.isMadeFrom(o, e) {
				return nil
			}
			return o.mayStandIn(accessOf(e))
		})
		return d, err
	}
	d, err := (*dir)(nil), errBadName
	if len(e.Links) > 0 {
		d, err = makeAt(b.spotOf(e, e.Links[0]))
	}
	if why := err; env.Is(why, unix.EEXIST, errBadName, errLoop) {
		if d, err = makeAt(b.lostSpot(e)); err == nil {
			b.warn("a directory cannot have its own path: move it", d.path, "why", why)
		}
	}
	if err != nil {
		b.fail("cannot restore a directory: its files go to "+inode.LostDir, e.Path(), err)
		d, _ = b.lostDirOf(e.Ino)
	} else {
		b.count(e)
	}
	b.dirs[e.Ino] = d
}

// spotOf returns the place of a name of e.
func (b *rebuild) spotOf(e *container.Entry, l container.Link) (spot, error) {
	if !b.holds(e, l) {
		return spot{}, errTaken
	}
	if _, isKnown := b.dirs[l.Dir]; !isKnown {
		if parent := b.dirEntry(l.Dir); parent != nil {
			b.restoreDir(parent)
		} else if d, err := b.standInOrLost(l); err != nil {
			return spot{}, err
		} else {
			b.dirs[l.Dir] = d
		}
	}
	if b.dirs[l.Dir] == nil {
		return spot{}, errLoop
	}
	return spotIn(b.dirs[l.Dir], baseOf(l))
}

func (b *rebuild) standInOrLost(l container.Link) (*dir, error) {
	if d, err := b.standIn(l); err == nil {
		return d, nil
	}
	return b.lostDirOf(l.Dir)
}

// lostDirOf returns lost+found/INO, which only root can use. If a user has taken the name
// lost+found, it takes lost+found.1 and so on.
func (b *rebuild) lostDirOf(old format.Ino) (d *dir, err error) {
	isRoots := func(o *occupant) error {
		if o.uid != 0 || o.mode&0o22 != 0 {
			return errTaken
		}
		return isAnyDir(o)
	}
	for name, n := inode.LostDir, 1; b.lostDir == nil; name, n = fmt.Sprint(inode.LostDir, ".", n), n+1 {
		if b.lostDir, err = b.rootDir(b.root, name, isRoots); env.Ignore(err, unix.EEXIST) != nil {
			return nil, err
		}
	}
	return b.rootDir(b.lostDir, fmt.Sprint(old), isPrivate)
}

func (b *rebuild) lostSpot(e *container.Entry) (spot, error) {
	d, err := b.lostDirOf(e.Ino)
	if len(e.Links) > 0 && isValidName(baseOf(e.Links[0])) {
		return spot{d, baseOf(e.Links[0])}, err
	}
	return spot{d, "unnamed"}, err
}

// restoreFile makes an inode that is not a directory. One that can have none of its names goes to
// lost+found: a dump takes time, so two of its files may have one name.
func (b *rebuild) restoreFile(e *container.Entry, isPredecessor bool) {
	var names []spot
	for _, l := range e.Links {
		if at, err := b.spotOf(e, l); err == nil {
			names = append(names, at)
		} else if !env.Is(err, errTaken, errBadName) {
			b.fail("cannot restore a name of a file", string(l.Path), err)
		}
	}
	ino, free, _ := b.survey(e, names)
	if ino == 0 && free == nil {
		at, err := b.lostSpot(e)
		if err == nil {
			if ino, free, _ = b.survey(e, []spot{at}); ino == 0 && free == nil {
				err = errTaken
			}
		}
		if err != nil {
			b.fail("cannot restore a file", e.Path(), err)
			return
		}
		b.warn("a file cannot have its own path: move it, or remove it", at.path())
	}
	if err := b.makeFile(e, ino, free, isPredecessor); err != nil {
		b.fail("cannot restore a file", e.Path(), err)
		return
	}
	b.count(e)
}

// restorePredecessors gives the names of the files that have no data to the files that they
// replaced.
func (b *rebuild) restorePredecessors() error {
	isFilled := func(l container.Link) bool {
		d := b.dirs[l.Dir]
		if d == nil || !isValidName(baseOf(l)) {
			return false
		}
		o, err := b.look(spot{d, baseOf(l)})
		return err == nil && o != nil && o.mode&unix.S_IFMT == unix.S_IFREG
	}
	var free []*container.Entry
	for _, e := range b.lacking {
		free = append(free, &container.Entry{UID: e.UID, Links: slices.DeleteFunc(slices.Clone(e.Links), isFilled)})
	}
	found, err := b.catalog.Predecessors(b.ctx, free)
	if err != nil {
		return err
	}
	for _, p := range found {
		if err := b.stopped(); err != nil {
			return err
		}
		if p.IsElsewhere {
			makePrivate(p.Entry)
			b.warn("older contents come from a directory that was replaced: only their owner can use them", p.Path())
		}
		b.restoreFile(p.Entry, true)
	}
	for _, e := range b.lacking {
		var left []string
		for _, l := range e.Links {
			holder := b.catalog.Entries[b.holders[catalog.NameOf(l)]]
			if isSuccessor := holder != nil && catalog.NewestFirst(holder, e) < 0; isSuccessor || !isFilled(l) {
				left = append(left, string(l.Path))
			} else {
				b.warn("a file has older contents: it was replaced by a file that was not copied; tell its owner",
					spot{b.dirs[l.Dir], baseOf(l)}.path())
			}
		}
		if left != nil {
			b.fail("cannot restore a file", left[0], catalog.ErrNotArchived)
		}
	}
	return b.stopped()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
	"scoutfs/client/quota"
	"scoutfs/format"
)

// rebuild is one restore. Inode numbers in entries are those of the lost volume.
type rebuild struct {
	*builder
	catalog *catalog.Tree
	dirs    dirMap
	lostDir *maker.Dir // nil until it is needed
}

// Rebuild makes all inodes of a catalog. It finishes what an interrupted call has begun. It returns
// how many of the failures only name a mixed file, of which nothing is missing.
func (m *Restorer) Rebuild(ctx context.Context, c *catalog.Tree, r *env.Report) (mixed int64, _ error) {
	b := &rebuild{builder: m.newBuilder(ctx, c.Timeline, r), catalog: c, dirs: dirMap{c.Space.NewMap()}}
	b.KeepsHolds = true
	err := b.run()
	return b.mixed, err
}

func (b *rebuild) run() error {
	b.dirs.set(format.RootIno, b.Root)
	if root := b.dirEntry(format.RootIno); root != nil {
		lost, err := b.Fill(format.RootIno, root)
		b.ReportXattrs(".", lost)
		if err != nil {
			b.Fail("cannot restore the attributes of the root directory", ".", err)
		}
	}
	b.makeDirs()
	err := b.catalog.EachNode(b.Ctx, func(n catalog.Node) error { b.restoreNode(n); return b.Stopped() })
	b.Flush()
	if err != nil {
		return err
	}
	for old, d := range b.dirs.all() {
		if err := b.Stopped(); err != nil {
			return err
		}
		if e := b.dirEntry(old); e != nil {
			b.setTimes(d, e)
		}
	}
	return env.First(b.restoreLimits(), b.Stopped(), b.env.Volume.Commit())
}

// restoreLimits comes last, since a project may have more files than its limit allows.
func (b *rebuild) restoreLimits() error {
	dump := b.catalog.Dump
	if dump == nil || len(dump.Projects) == 0 {
		return nil
	}
	return quota.Restore(b.Ctx, b.env.Projects, dump.Projects, func(project uint64, err error) {
		name := fmt.Sprint("project ", project)
		if env.Is(err, unix.EOPNOTSUPP) {
			b.Warn("a project has no limits: they need format version 2", name)
		} else {
			b.Fail("cannot restore the limits of a project", name, err)
		}
	})
}

func (b *rebuild) dirEntry(old format.Ino) *container.Entry {
	if e := b.catalog.Entries.Get(old); e != nil && maker.IsDir(e) {
		return e
	}
	return nil
}

// makeDirs first makes the directories that are connected with the root, a level at a time.
func (b *rebuild) makeDirs() {
	newMap := b.catalog.Space.NewMap
	children, byLength := newMap(), newMap()
	defer children.Clear()
	defer byLength.Clear()
	files := b.catalog.OnlyInDump
	for e := range b.catalog.Entries.All() {
		if b.Stopped() != nil {
			return
		}
		if !maker.IsDir(e) {
			files++
		}
		if !maker.IsDir(e) || e.Ino == format.RootIno {
			continue
		}
		byLength.Put(spill.Key(uint64(len(e.Path())), uint64(e.Ino)), "") // a loop is cut at the same place each time
		if b.catalog.HasName(e) {
			children.Put(spill.Key(uint64(e.Links[0].Dir), uint64(e.Ino)), "")
		}
	}
	b.env.Meter.ExpectFiles(files)
	restore := func(key string, how func(*container.Entry)) bool {
		old := format.Ino(spill.Number(key, 1))
		if _, isDone := b.dirs.get(old); !isDone {
			if e := b.dirEntry(old); e != nil {
				how(e)
			}
		}
		return b.Stopped() == nil
	}
	level := newMap()
	level.Put(catalog.InoKey(format.RootIno), "")
	for hasMore := true; hasMore; {
		next := newMap()
		hasMore = false
		for parent := range level.Scan("") {
			for key := range children.Scan(parent) {
				if !restore(key, b.restoreSoon) {
					return
				}
				next.Put(key[len(parent):], "")
				hasMore = true
			}
		}
		b.Flush()
		level.Clear()
		level = next
	}
	for key := range byLength.Scan("") {
		if !restore(key, b.restoreDir) {
			return
		}
	}
}

func (b *rebuild) restoreNode(n catalog.Node) {
	if n.Fate == catalog.Present {
		b.restoreSoon(n.Entry)
		return
	}
	b.Flush()
	switch b.explain(n, b.spotOf); {
	case n.Fate == catalog.Predecessor:
		b.restoreFile(n.Entry, n.Links, true)
	case n.Fate == catalog.Outdated:
	case b.catalog.CanRestore(n.Entry):
		b.restoreFile(n.Entry, nil, false)
	default:
		b.Fail("cannot restore a file", n.Path(), catalog.ErrNotArchived)
	}
}

// explain tells of names that get other contents than they had.
func (b *builder) explain(n catalog.Node, spotOf func(container.Link) (maker.Spot, error)) {
	if n.IsElsewhere {
		b.Warn("older contents come from a directory that was replaced: only their owner can use them", n.Path())
	}
	if n.Fate != catalog.Outdated {
		return
	}
	for _, l := range n.Links {
		if at, err := spotOf(l); err == nil {
			b.Warn("a file has older contents: it was replaced by a file that was not copied; tell its owner",
				at.Path())
		}
	}
}

func (b *rebuild) restoreSoon(e *container.Entry) {
	var parent *maker.Dir
	if len(e.Links) == 1 && !catalog.IsPlaceholder(e) {
		parent, _ = b.dirs.get(e.Links[0].Dir)
	}
	if !maker.IsDir(e) {
		b.Enqueue(b.shortcut(*e, parent), func(q *maker.Queued) { b.count(&q.Entry) },
			func() { b.restoreFile(e, e.Links, false) })
		return
	}
	b.Enqueue(b.shortcut(*e, parent), func(q *maker.Queued) {
		b.dirs.set(e.Ino, q.At.Holding(q.Ino))
		b.count(e)
	}, func() { b.restoreDir(e) })
}

func (b *rebuild) restoreDir(e *container.Entry) {
	b.dirs.set(e.Ino, nil)
	makeAt := func(at maker.Spot, err error) (*maker.Dir, error) {
		if err != nil {
			return nil, err
		}
		d, _, err := b.makeDir(e, at, nil, func(o *occupant) error {
			if b.isMadeFrom(o, e) {
				return nil
			}
			return o.MayReplace(maker.AccessOf(e))
		})
		return d, err
	}
	d, err := (*maker.Dir)(nil), maker.ErrBadName
	if b.catalog.HasName(e) {
		d, err = makeAt(b.spotOf(e.Links[0]))
	} else if len(e.Links) > 0 {
		err = maker.ErrTaken
	}
	if why := err; env.Is(why, unix.EEXIST, maker.ErrBadName, errLoop) {
		if d, err = makeAt(b.lostSpot(e)); err == nil {
			b.Warn("a directory cannot have its own path: move it", d.Path, "why", why)
		}
	}
	if err != nil {
		b.Fail("cannot restore a directory: its files go to "+inode.LostDir, e.Path(), err)
		d, _ = b.lostDirOf(e.Ino)
	} else if catalog.IsPlaceholder(e) {
		b.Warn(unknownDir, d.Path)
	} else {
		b.count(e)
	}
	b.dirs.set(e.Ino, d)
}

// spotOf returns the place of a name.
func (b *rebuild) spotOf(l container.Link) (maker.Spot, error) {
	d, isKnown := b.dirs.get(l.Dir)
	if !isKnown {
		if parent := b.dirEntry(l.Dir); parent != nil {
			b.restoreDir(parent)
		} else if made, err := b.lostDirOf(l.Dir); err != nil {
			return maker.Spot{}, err
		} else {
			b.dirs.set(l.Dir, made)
		}
		d, _ = b.dirs.get(l.Dir)
	}
	if d == nil {
		return maker.Spot{}, errLoop
	}
	return maker.SpotIn(d, baseOf(l))
}

// lostDirOf returns lost+found/INO, which only root can use. If a user has taken the name
// lost+found, it takes lost+found.1 and so on.
func (b *rebuild) lostDirOf(old format.Ino) (d *maker.Dir, err error) {
	isRoots := func(o *occupant) error {
		if o.UID != 0 || o.Mode&0o22 != 0 {
			return maker.ErrTaken
		}
		return isAnyDir(o)
	}
	for name, n := inode.LostDir, 1; b.lostDir == nil; name, n = fmt.Sprint(inode.LostDir, ".", n), n+1 {
		if b.lostDir, err = b.rootDir(b.Root, name, isRoots); env.Ignore(err, unix.EEXIST) != nil {
			return nil, err
		}
	}
	return b.rootDir(b.lostDir, fmt.Sprint(old), isPrivate)
}

func (b *rebuild) lostSpot(e *container.Entry) (maker.Spot, error) {
	d, err := b.lostDirOf(e.Ino)
	if len(e.Links) > 0 && maker.IsValidName(baseOf(e.Links[0])) {
		return maker.Spot{Dir: d, Name: baseOf(e.Links[0])}, err
	}
	return maker.Spot{Dir: d, Name: "unnamed"}, err
}

// restoreFile makes an inode that is not a directory. One that can have none of its names goes to
// lost+found: a dump takes time, so two of its files may have one name.
func (b *rebuild) restoreFile(e *container.Entry, links []container.Link, isPredecessor bool) {
	var names []maker.Spot
	for _, l := range links {
		if at, err := b.spotOf(l); err == nil {
			names = append(names, at)
		} else if !env.Is(err, maker.ErrBadName) {
			b.Fail("cannot restore a name of a file", string(l.Path), err)
		}
	}
	ino, free, _ := b.survey(e, names)
	if ino == 0 && free == nil {
		at, err := b.lostSpot(e)
		if err == nil {
			if ino, free, _ = b.survey(e, []maker.Spot{at}); ino == 0 && free == nil {
				err = maker.ErrTaken
			}
		}
		if err != nil {
			b.Fail("cannot restore a file", e.Path(), err)
			return
		}
		b.Warn("a file cannot have its own path: move it, or remove it", at.Path())
		names = []maker.Spot{at}
	}
	if ino == 0 {
		names = free
	}
	reportMixed := b.offerExact(e, names[0])
	err := b.makeFile(e, ino, free, isPredecessor)
	if err == nil && ino != 0 {
		err = b.checkCurrent(ino, *e)
	}
	if err != nil {
		b.Fail("cannot restore a file", e.Path(), err)
		return
	}
	b.count(e)
	reportMixed()
}

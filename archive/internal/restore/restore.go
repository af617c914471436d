// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
	"scoutfs/internal/client/quota"
)

// rebuild is one restore. Inode numbers in entries are those of the lost volume.
type rebuild struct {
	*builder
	catalog *catalog.Catalog
	holders catalog.Holders // considers only the inodes of catalog.Entries that can be restored
	dirs    dirMap
	lacking *catalog.Entries // files whose data the destinations do not have
	lostDir *dir             // nil until it is needed
}

// Rebuild makes all inodes of a catalog. It finishes what an interrupted call has begun.
func (m *Restorer) Rebuild(ctx context.Context, c *catalog.Catalog, r *env.Report) error {
	b := &rebuild{
		builder: m.newBuilder(ctx, c.Timeline, r), catalog: c,
		holders: c.NewHolders(), dirs: dirMap{c.Space.NewMap()}, lacking: c.NewSet(),
	}
	b.dirs.set(format.RootIno, b.root)
	for e := range c.Entries.All() {
		if err := b.stopped(); err != nil {
			return err
		}
		if c.CanRestore(e) {
			b.holders.Add(e)
		}
	}
	if root := b.dirEntry(format.RootIno); root != nil {
		lost, err := b.fill(format.RootIno, root)
		b.reportXattrs(".", lost)
		if err != nil {
			b.fail("cannot restore the attributes of the root directory", ".", err)
		}
	}
	b.makeDirs()
	err := c.EachFile(ctx, func(e *container.Entry) error {
		if c.CanRestore(e) {
			b.restoreSoon(e)
		} else {
			b.lacking.Add(&container.Entry{Ino: e.Ino, Seq: e.Seq, Seen: e.Seen, UID: e.UID, Links: e.Links})
		}
		return b.stopped()
	})
	b.flush()
	if err == nil {
		err = b.restorePredecessors()
	}
	if err != nil {
		return err
	}
	for old, d := range b.dirs.all() {
		if err := b.stopped(); err != nil {
			return err
		}
		if e := b.dirEntry(old); e != nil {
			b.setTimes(d, e)
		}
	}
	return env.First(b.restoreLimits(), b.stopped(), m.env.Volume.Commit())
}

// restoreLimits comes last, since a project may have more files than its limit allows.
func (b *rebuild) restoreLimits() error {
	dump := b.catalog.Dump
	if dump == nil || len(dump.Projects) == 0 {
		return nil
	}
	return quota.Restore(b.ctx, b.env.Projects, dump.Projects, func(project uint64, err error) {
		name := fmt.Sprint("project ", project)
		if env.Is(err, unix.EOPNOTSUPP, unix.ENOTTY) {
			b.warn("a project has no limits: they need format version 2, and a daemon of release 0.3 or later", name)
		} else {
			b.fail("cannot restore the limits of a project", name, err)
		}
	})
}

func (b *rebuild) dirEntry(old format.Ino) *container.Entry {
	if e := b.catalog.Entries.Get(old); e != nil && isDir(e) {
		return e
	}
	return nil
}

// makeDirs first makes the directories that entries connect with the root, so that none of the
// directories that stand in for missing entries takes one of their names.
func (b *rebuild) makeDirs() {
	newMap := b.catalog.Space.NewMap
	children, byLength := newMap(), newMap()
	defer children.Clear()
	defer byLength.Clear()
	for e := range b.catalog.Entries.All() {
		if b.stopped() != nil {
			return
		}
		if !isDir(e) || e.Ino == format.RootIno {
			continue
		}
		byLength.Put(spill.Key(uint64(len(e.Path())), uint64(e.Ino)), "") // a loop is cut at the same place each time
		if len(e.Links) > 0 && b.holders.Allows(e, e.Links[0]) {
			children.Put(spill.Key(uint64(e.Links[0].Dir), uint64(e.Ino)), "")
		}
	}
	restore := func(key string, how func(*container.Entry)) bool {
		old := format.Ino(spill.Number(key, 1))
		if _, isDone := b.dirs.get(old); !isDone {
			if e := b.dirEntry(old); e != nil {
				how(e)
			}
		}
		return b.stopped() == nil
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
		b.flush()
		level.Clear()
		level = next
	}
	for key := range byLength.Scan("") {
		if !restore(key, b.restoreDir) {
			return
		}
	}
}

func (b *rebuild) restoreSoon(e *container.Entry) {
	var parent *dir
	if len(e.Links) == 1 && b.holders.Allows(e, e.Links[0]) {
		parent, _ = b.dirs.get(e.Links[0].Dir)
	}
	if !isDir(e) {
		b.enqueue(b.shortcut(*e, parent), func(q *queued) { b.count(&q.entry) }, func() { b.restoreFile(e, false) })
		return
	}
	b.enqueue(b.shortcut(*e, parent), func(q *queued) {
		b.dirs.set(e.Ino, q.at.holding(q.ino))
		b.count(e)
	}, func() { b.restoreDir(e) })
}

func (b *rebuild) restoreDir(e *container.Entry) {
	b.dirs.set(e.Ino, nil)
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
	b.dirs.set(e.Ino, d)
}

// spotOf returns the place of a name of e.
func (b *rebuild) spotOf(e *container.Entry, l container.Link) (spot, error) {
	if !b.holders.Allows(e, l) {
		return spot{}, errTaken
	}
	d, isKnown := b.dirs.get(l.Dir)
	if !isKnown {
		if parent := b.dirEntry(l.Dir); parent != nil {
			b.restoreDir(parent)
		} else if made, err := b.standInOrLost(l); err != nil {
			return spot{}, err
		} else {
			b.dirs.set(l.Dir, made)
		}
		d, _ = b.dirs.get(l.Dir)
	}
	if d == nil {
		return spot{}, errLoop
	}
	return spotIn(d, baseOf(l))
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
	err := b.makeFile(e, ino, free, isPredecessor)
	if err == nil && ino != 0 {
		err = b.checkCurrent(ino, *e)
	}
	if err != nil {
		b.fail("cannot restore a file", e.Path(), err)
		return
	}
	b.count(e)
}

// restorePredecessors gives the names of the files that have no data to the files that they
// replaced.
func (b *rebuild) restorePredecessors() error {
	isFilled := func(l container.Link) bool {
		d, _ := b.dirs.get(l.Dir)
		if d == nil || !isValidName(baseOf(l)) {
			return false
		}
		o, err := b.look(spot{d, baseOf(l)})
		return err == nil && o != nil && o.mode&unix.S_IFMT == unix.S_IFREG
	}
	search := b.catalog.NewPredecessors()
	for e := range b.lacking.All() {
		for _, l := range e.Links {
			if err := b.stopped(); err != nil {
				return err
			}
			if !isFilled(l) {
				search.Want(l, e.UID)
			}
		}
	}
	err := search.Each(b.ctx, func(p catalog.Predecessor) error {
		if p.IsElsewhere {
			makePrivate(p.Entry)
			b.warn("older contents come from a directory that was replaced: only their owner can use them", p.Path())
		}
		b.restoreFile(p.Entry, true)
		return b.stopped()
	})
	if err != nil {
		return err
	}
	for e := range b.lacking.All() {
		if err := b.stopped(); err != nil {
			return err
		}
		var left []string
		for _, l := range e.Links {
			if b.holders.IsSuperseded(e, l) || !isFilled(l) {
				left = append(left, string(l.Path))
			} else if d, _ := b.dirs.get(l.Dir); d != nil {
				b.warn("a file has older contents: it was replaced by a file that was not copied; tell its owner",
					spot{d, baseOf(l)}.path())
			}
		}
		if left != nil {
			b.fail("cannot restore a file", left[0], catalog.ErrNotArchived)
		}
	}
	return b.stopped()
}

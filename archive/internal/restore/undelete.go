// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// revival is one undelete.
type revival struct {
	*builder
	*locator
	dirs       map[format.Ino]outcome // by their numbers in entries
	unfinished map[format.Ino]*dir    // the same; these still need their times
	made       []string
}

// outcome is the directory that takes the files of an old one, or why there is none.
type outcome struct {
	dir *dir
	err error
}

// Undelete brings back what was deleted at and below a path from the root, with offline data, and
// then tells found of each. The log says what it leaves out. With dryRun it changes nothing.
func (m *Restorer) Undelete(ctx context.Context, top string, dryRun bool, r *env.Report, found func(string)) error {
	return m.worker.Exclusively(func(isStill func() error) error {
		t, err := newLocator(m.env.Volume, top)
		if err != nil {
			return err
		}
		// Read before the objects are listed: the record goes when its object is gone.
		condemned, err := m.destinations.Condemned()
		if err != nil {
			return err
		}
		source := m.openSource(ctx, r)
		for at := range condemned {
			delete(source.Objects, at)
		}
		u := &revival{builder: m.newBuilder(ctx, source, r), locator: t}
		u.dirs, u.unfinished = map[format.Ino]outcome{format.RootIno: {dir: u.root}}, make(map[format.Ino]*dir)
		if u.prefix, u.isStill = m.env.Volume.Dir(), isStill; dryRun {
			u.planned = make(map[spotKey]*occupant)
		}
		err = u.run()
		slices.Sort(u.made)
		for _, path := range u.made {
			found(u.shown(path))
		}
		return err
	})
}

func (m *Restorer) openSource(ctx context.Context, r *env.Report) *catalog.Source {
	source := catalog.NewSource(m.env, m.env.Volume.Fsid(), r)
	for _, name := range m.state.Policy().Names() {
		s, err := m.destinations.Store(ctx, name)
		if err == nil {
			err = source.AddStore(ctx, name, s)
		}
		if err != nil {
			m.env.Fail(r, "cannot search a destination", name, err)
		}
	}
	return source
}

func (u *revival) run() (err error) {
	// Directories come first, since they say where a file was.
	u.deleted, err = u.source.Search(u.ctx, func(e *container.Entry) bool {
		return isDir(e) && u.present(e.Ino) != e.Ino
	})
	if err != nil {
		return err
	}
	isInside := func(e *container.Entry) bool { return slices.ContainsFunc(e.Links, u.isInside) }
	wanted, err := u.source.Search(u.ctx, func(e *container.Entry) bool {
		return !isDir(e) && isInside(e) && u.isDeleted(e.Ino)
	})
	if err != nil {
		return err
	}
	for ino, e := range u.deleted {
		if isInside(e) {
			wanted[ino] = e
		}
	}
	for _, e := range wanted.Sorted() { // of the inodes that had a name, the last one gets it
		if err := u.stopped(); err != nil {
			return err
		}
		if isDir(e) {
			u.dirOf(container.Link{Dir: e.Ino})
		} else {
			u.undeleteFile(e)
		}
	}
	if u.planned != nil || u.stopped() != nil {
		return u.stopped()
	}
	for _, old := range slices.Sorted(maps.Keys(u.unfinished)) {
		d := u.unfinished[old]
		u.setTimes(d, u.deleted[old])
		if err := env.IgnoreGone(remade{d.ino, true}.mark(u.volume, old)); err != nil {
			return err
		}
	}
	return env.First(u.stopped(), u.volume.Commit())
}

// dirOf returns the directory for a link, and makes it and those above if they were deleted.
func (u *revival) dirOf(l container.Link) outcome {
	o, isKnown := u.dirs[l.Dir]
	if isKnown && o.err != errLoop {
		return o
	}
	e, ino := u.deleted[l.Dir], u.present(l.Dir)
	switch {
	case ino != 0:
		o = outcome{dir: &dir{ino: ino, path: fmt.Sprint("(inode ", ino, ")")}}
		if p := u.ofDir(l.Dir); p != nil {
			o.dir.path, o.dir.depth = p.path, p.depth
		}
		if e != nil && !u.remade[l.Dir].isFinished {
			u.unfinished[l.Dir] = o.dir
		}
	case isKnown || e == nil || len(e.Links) == 0:
		o.dir, o.err = u.standIn(l)
	default:
		u.dirs[l.Dir] = outcome{err: errLoop}
		o = u.undeleteDir(e)
	}
	u.dirs[l.Dir] = o
	return o
}

func (u *revival) spotOf(l container.Link) (spot, error) {
	o := u.dirOf(l)
	if o.err != nil {
		return spot{}, o.err
	}
	return spotIn(o.dir, baseOf(l))
}

func (u *revival) undeleteDir(e *container.Entry) outcome {
	path := u.of(e.Links[0]).path
	at, err := u.spotOf(e.Links[0])
	if err != nil {
		u.fail("cannot undelete a directory", path, err)
		return outcome{err: err}
	}
	d, isNew, err := u.makeDir(e, at,
		func(ino format.Ino) error { return remade{ino: ino}.mark(u.volume, e.Ino) },
		func(o *occupant) error { return o.mayStandIn(accessOf(e)) })
	switch {
	case env.Is(err, unix.EEXIST):
		u.warn("a directory is left out: to get it, move away what has its name", path, "why", err)
	case err != nil:
		u.fail("cannot undelete a directory", path, err)
	case isNew:
		u.unfinished[e.Ino] = d
		u.done(e, at)
	}
	return outcome{d, env.Wrap(err, "directory %s", u.shown(path))}
}

func (u *revival) undeleteFile(e *container.Entry) {
	links := slices.DeleteFunc(slices.Clone(e.Links), func(l container.Link) bool { return !u.isInside(l) })
	if !u.source.CanRestore(e) {
		// No directory is made for it, and it is no failure if its name is in use anyway.
		if path := u.of(links[0]).path; !u.source.IsExpired(e) && !u.isInUse(links[0]) {
			u.fail("cannot undelete a file", path, catalog.ErrNotArchived)
		}
		return
	}
	var names []spot
	for _, l := range links {
		if at, err := u.spotOf(l); err != nil {
			u.fail("cannot undelete a file", u.of(l).path, err)
		} else {
			names = append(names, at)
		}
	}
	ino, free, taken := u.survey(e, names)
	for _, at := range taken {
		u.warn("a file is left out, since its name is taken: to get it, move the other file away", at.path())
	}
	if free == nil {
		return
	}
	if err := u.makeFile(e, ino, free, true); err != nil {
		u.fail("cannot undelete a file", free[0].path(), err)
		return
	}
	u.done(e, free[0])
}

// isInUse reports whether a name exists, without making its directory.
func (u *revival) isInUse(l container.Link) bool {
	d := u.dirs[l.Dir].dir
	if d == nil {
		d = &dir{ino: u.present(l.Dir)}
	}
	o, err := u.look(spot{d, baseOf(l)})
	return err == nil && o != nil
}

func (u *revival) done(e *container.Entry, at spot) {
	u.count(e)
	u.made = append(u.made, at.path())
}

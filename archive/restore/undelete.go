// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/format"
)

// revival is one undelete.
type revival struct {
	*builder
	*locator
	dirs       map[format.Ino]outcome    // keyed by the inode numbers in entries
	unfinished map[format.Ino]*maker.Dir // the directories that still need their times, keyed likewise
}

// outcome is the directory that takes the files of an old one, or why there is none.
type outcome struct {
	dir *maker.Dir
	err error
}

// Request says what an undelete does. Paths are from the root.
type Request struct {
	Path   string
	At     time.Time // zero for all that was deleted, and otherwise the time whose state it makes
	To     string    // the directory that gets Path if At is set; empty for the directory that had it
	DryRun bool      // it changes nothing
	User   *User     // nil for root
}

// Undelete brings back what was at and below a path, with offline data, and then tells found of
// each. The log says what it leaves out.
func (m *Restorer) Undelete(ctx context.Context, q Request, r *env.Report, found func(string)) error {
	return m.worker.Exclusively(func(isStill func() error) error {
		failures, finish := q.User.timelineReport(m.env, r)
		defer finish()
		branches, err := catalog.Branches(m.state, m.destinations)
		if err != nil {
			return err
		}
		if !q.At.IsZero() {
			branches = []catalog.Branch{catalog.BranchAt(branches, q.At)}
		}
		b := m.newBuilder(ctx, nil, r)
		b.Prefix = q.User.mountOf(m.env.Volume)
		b.IsStill = isStill
		b.Admit = b.admitAll
		if b.flag, err = m.worker.Flag(); err != nil {
			return cmp.Or(isStill(), err)
		}
		if q.User != nil {
			b.user = q.User
			b.IsForUser = true
			b.Voice = &env.Env{Log: q.User.Log}
		}
		if q.DryRun {
			b.planned = make(map[maker.SpotKey]*occupant)
		}
		for _, branch := range branches {
			if err == nil {
				err = b.undeleteFrom(branch, q, failures)
			}
		}
		slices.Sort(b.made)
		for _, path := range b.made {
			found(b.Shown(path))
		}
		return err
	})
}

func (b *builder) undeleteFrom(branch catalog.Branch, q Request, failures *env.Report) (err error) {
	if b.timeline, err = b.openTimeline(b.Ctx, branch, failures); err != nil {
		return err
	}
	defer b.timeline.Close()
	if !q.At.IsZero() {
		return b.rewind(q)
	}
	if q.Path == "." {
		b.timeline.DropGuides()
	}
	return b.revive(q.Path)
}

// openTimeline returns a timeline for a search, without the objects that a repack may delete.
func (m *Restorer) openTimeline(
	ctx context.Context, branch catalog.Branch, r *env.Report,
) (*catalog.Timeline, error) {
	// Read before the objects are listed: the record goes when its object is gone.
	condemned, err := m.destinations.Condemned()
	if err != nil {
		return nil, err
	}
	timeline := catalog.NewSearch(m.env, branch, r)
	for _, name := range branch.Destinations {
		s, err := m.destinations.Store(ctx, name)
		if err == nil {
			err = timeline.AddGuided(ctx, name, s)
		}
		if err != nil {
			m.env.Fail(r, "cannot search a destination", name, err)
		}
	}
	timeline.Forget(condemned)
	return timeline, nil
}

// search returns the newest entry at or below the path of each inode that was deleted.
func (u *revival) search() *catalog.Entries {
	// Directories come first, since they say where a file was.
	u.begin(u.timeline.Directories(u.Ctx, u.isGone))
	q, isSelective := catalog.NewSelection(), u.timeline.HasGuides()
	if isSelective {
		if q, isSelective = u.explore(func() bool { return u.Stopped() != nil }); !isSelective && u.Stopped() == nil {
			u.timeline.DropGuides()
		}
	}
	isInside := func(e *container.Entry) bool {
		return slices.ContainsFunc(e.Links, func(l container.Link) bool {
			return (!isSelective || q.Has(l) || u.hasRecordedPath(l)) && u.isInside(l)
		})
	}
	wanted := u.timeline.NewSet()
	isWanted := func(e *container.Entry) bool { return isInside(e) && u.isDeleted(e.Ino) }
	u.timeline.Files(u.Ctx, q, isWanted, func(e *container.Entry) {
		for _, l := range e.Links {
			u.ofDir(l.Dir)
		}
		wanted.Add(e)
	})
	for e := range u.deleted.Loaded() {
		if isInside(e) {
			wanted.Add(e)
		}
	}
	if u.user != nil {
		isListed := func(dir format.Ino) bool {
			p := u.ofDir(dir)
			return p == nil || p.matched == len(u.top)
		}
		wanted = u.user.sightOf(u.locator, isListed).own(u.timeline, wanted, isInside)
	}
	return wanted
}

func (b *builder) revive(top string) error {
	t, err := newLocator(b.env.Volume, top, b.timeline)
	if err != nil {
		return err
	}
	u := &revival{b, t, map[format.Ino]outcome{format.RootIno: {dir: b.Root}}, make(map[format.Ino]*maker.Dir)}
	var wanted *catalog.Entries
	if err := u.timeline.Search(u.Ctx, func() error { wanted = u.search(); return nil }); err != nil {
		return err
	}
	if u.planned == nil {
		u.makeDirs(wanted)
	}
	// Of the inodes that had a name, the last one gets it.
	for e := range wanted.Sorted(func(e *container.Entry) bool { return !u.timeline.IsShared(e) }) {
		if err := u.Stopped(); err != nil {
			return err
		}
		if u.isAbandoned {
			dropAnchors(e)
		}
		if !maker.IsDir(e) {
			u.Enqueue(u.shortcut(*e, u.readyDir(e.Links[0])), u.doneInBatch, func() { u.undeleteFile(e) })
		} else if u.dirs[e.Ino].dir == nil {
			u.Flush()
			u.dirOf(container.Link{Dir: e.Ino})
		}
	}
	u.Flush()
	if u.planned != nil || u.Stopped() != nil {
		return u.Stopped()
	}
	return u.finishDirs()
}

// dirOf returns the directory for a link, and makes it and those above if they were deleted.
func (u *revival) dirOf(l container.Link) outcome {
	o, isKnown := u.dirs[l.Dir]
	if isKnown && o.err != errLoop {
		return o
	}
	e, ino := u.deleted.Get(l.Dir), u.present(l.Dir)
	switch {
	case ino != 0:
		o = outcome{dir: &maker.Dir{Ino: ino, Path: fmt.Sprint("(inode ", ino, ")")}}
		if p := u.ofDir(l.Dir); p != nil {
			o.dir.Path = p.path
			o.dir.Depth = p.depth
		}
		if e != nil && !u.remade[l.Dir].isFinished && u.user.owns(e) {
			u.unfinished[l.Dir] = o.dir
		}
	case isKnown || e == nil || len(e.Links) == 0:
		o.dir, o.err = u.placeholder(l)
	default:
		u.dirs[l.Dir] = outcome{err: errLoop}
		o = u.undeleteDir(e)
	}
	u.dirs[l.Dir] = o
	return o
}

func (u *revival) spotOf(l container.Link) (maker.Spot, error) {
	o := u.dirOf(l)
	if o.err != nil {
		return maker.Spot{}, o.err
	}
	return maker.SpotIn(o.dir, baseOf(l))
}

func (u *revival) undeleteDir(e *container.Entry) outcome {
	path := u.of(e.Links[0]).path
	at, err := u.spotOf(e.Links[0])
	if err != nil {
		u.Fail("cannot undelete a directory", path, err)
		return outcome{err: err}
	}
	d, isNew, err := u.makeDir(e, at,
		func(ino format.Ino) error { return u.mark(u.volume, remade{ino: ino}, e.Ino) },
		func(o *occupant) error { return u.mayHold(o, e) })
	switch {
	case env.Is(err, unix.EEXIST):
		u.Warn("a directory is left out: to get it, move away what has its name", path, "why", err)
	case err != nil:
		u.Fail("cannot undelete a directory", path, err)
	case isNew:
		u.unfinished[e.Ino] = d
		u.done(e, at)
	}
	return outcome{d, env.Wrap(err, "directory %s", u.Shown(path))}
}

// isSameDir reports whether a directory of the volume is that of an entry.
func (b *builder) isSameDir(o *occupant, e *container.Entry) bool {
	if b.timeline.IsAbandoned() {
		return b.isMadeFrom(o, e)
	}
	return o.ino == e.Ino
}

// mayHold fails unless a directory may get the files of an old one.
func (b *builder) mayHold(o *occupant, e *container.Entry) error {
	if b.isSameDir(o, e) {
		return nil
	}
	return o.MayReplace(maker.AccessOf(e))
}

// dropAnchors is for a version that need not be the last of its inode, to which tar gives the
// anchor.
func dropAnchors(e *container.Entry) {
	for i := range e.Copies {
		e.Copies[i].Anchor = ""
	}
}

func (u *revival) undeleteFile(e *container.Entry) {
	links := slices.DeleteFunc(slices.Clone(e.Links), func(l container.Link) bool { return !u.isInside(l) })
	if !u.timeline.CanRestore(e) {
		// No directory is made for it, and it is no failure if its name is in use anyway.
		if path := u.of(links[0]).path; !u.timeline.IsExpired(e) && !u.isInUse(links[0]) {
			u.Fail("cannot undelete a file", path, catalog.ErrNotArchived)
		}
		return
	}
	var names []maker.Spot
	for _, l := range links {
		if at, err := u.spotOf(l); err != nil {
			u.Fail("cannot undelete a file", u.of(l).path, err)
		} else {
			names = append(names, at)
		}
	}
	ino, free, taken := u.survey(e, names)
	for _, at := range taken {
		u.Warn("a file is left out, since its name is taken: to get it, move the other file away", at.Path())
	}
	if free == nil {
		return
	}
	reportMixed := u.offerExact(e, free[0])
	if err := u.makeFile(e, ino, free, true); err != nil {
		u.Fail("cannot undelete a file", free[0].Path(), err)
		return
	}
	u.done(e, free[0])
	reportMixed()
}

// isInUse reports whether a name exists, without making its directory.
func (u *revival) isInUse(l container.Link) bool {
	d := u.dirs[l.Dir].dir
	if d == nil {
		d = &maker.Dir{Ino: u.present(l.Dir)}
	}
	o, err := u.look(maker.Spot{Dir: d, Name: baseOf(l)})
	return err == nil && o != nil
}

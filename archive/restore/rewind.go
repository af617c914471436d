// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/format"
)

// rewind is an undelete that makes a file or a tree as it was at a time. It goes by paths: what has
// moved since, or has other contents now, gets a new inode at its old place.
type rewind struct {
	*builder
	tree *catalog.Tree
	to   string // the directory that gets the top, or empty for its own

	// base is a directory of the volume, and above are the directories that were between it and the
	// top, from the top down.
	base  *maker.Dir
	above []*container.Entry
	top   catalog.Name // the name that the top gets
	old   catalog.Name // the name that it had; without a base for the root

	parentsToday []maker.Spot // the directories that are on the path to the top now
	way          []*occupant  // the directories on the path of to
	privateTop   format.Ino   // the top, if it takes the place of its shields

	// These are keyed by the inode numbers in entries.
	dirs   *catalog.Entries
	places map[format.Ino]outcome
	copies map[format.Ino]*maker.Dir // the directories that this run or an earlier one has made
}

var (
	errOtherFile = fmt.Errorf("another file, or another version, has its name: move that away, or use --to: %w",
		unix.EEXIST)
	errNoDirectory = fmt.Errorf("the archive has no record of it: undelete them without --at: %w", unix.ENOENT)
	errNotThen     = fmt.Errorf("the archive knew nothing at that path at that time; "+
		"'scoutfs archive versions' lists the times of a file: %w", unix.ENOENT)
)

func (b *builder) rewind(q Request) (err error) {
	w := &rewind{
		builder: b, to: q.To, base: b.Root, old: catalog.Name{Dir: format.RootIno}, dirs: b.timeline.NewSet(),
		places: make(map[format.Ino]outcome), copies: make(map[format.Ino]*maker.Dir),
	}
	b.isExact = true
	if w.tree, err = b.timeline.Browse(b.Ctx, q.At); err != nil {
		return err
	}
	top := catalog.NewSelection()
	if q.Path == "." {
		top.Dirs[format.RootIno] = true
	} else if w.findTop(strings.Split(q.Path, "/")) {
		top.With(w.old)
	}
	nodes, err := w.tree.Below(b.Ctx, top)
	if err == nil {
		err = w.makeAll(nodes, top.Dirs[format.RootIno])
	}
	err = cmp.Or(b.Stopped(), err)
	if err != nil || b.planned != nil {
		return env.Wrap(err, "%s", b.Shown(q.Path))
	}
	for _, ino := range sortedKeys(w.copies) {
		if e := w.dirs.Get(ino); e != nil {
			b.setTimes(w.copies[ino], e)
		}
	}
	return env.First(b.Stopped(), b.env.Volume.Commit())
}

// findTop follows the names from the root. If they lead nowhere, the top or a directory above it
// may have been renamed since, so it starts again from those of today.
func (w *rewind) findTop(names []string) bool {
	today := []*maker.Dir{w.Root}
	for i, name := range names {
		st, err := w.env.Volume.Lookup(today[i].Ino, name)
		if err != nil {
			break
		}
		at := maker.Spot{Dir: today[i], Name: name}
		if i < len(names)-1 {
			w.parentsToday = append(w.parentsToday, at)
		}
		today = append(today, at.Holding(st.Ino))
	}
	if w.tree.IsAbandoned() { // the numbers of its inodes mean nothing today
		today = today[:1]
	}
	bases := slices.Clone(today[:min(len(today), len(names))])
	slices.Reverse(bases[1:])
	for _, w.base = range bases {
		w.above = nil
		for dir, rest := w.base.Ino, names[w.base.Depth:]; ; rest = rest[1:] {
			w.top = catalog.Name{Dir: dir, Base: rest[0]}
			e := w.tree.Lookup(w.Ctx, w.top)
			if w.old = w.top; e != nil && len(rest) == 1 {
				return true
			}
			if e == nil || !maker.IsDir(e) {
				break
			}
			w.above, dir = append(w.above, e), e.Ino
		}
	}
	if len(today) <= len(names) {
		return false
	}
	w.base, w.above = today[len(names)-1], nil
	w.top = catalog.Name{Dir: w.base.Ino, Base: names[len(names)-1]}
	heir := w.tree.Inode(w.Ctx, today[len(names)].Ino)
	return heir != nil && slices.ContainsFunc(heir.Links, func(l container.Link) bool {
		w.old = catalog.NameOf(l)
		e := w.tree.Lookup(w.Ctx, w.old)
		return e != nil && e.Ino == heir.Ino
	})
}

// makeAll leaves out all that a user must not get. If that is everything, the error is the same as
// for a path that had nothing.
func (w *rewind) makeAll(nodes iter.Seq2[int, catalog.Node], isRoot bool) error {
	t := &locator{volume: w.env.Volume, alive: make(map[format.Ino]bool), isAbandoned: w.tree.IsAbandoned()}
	s := w.user.sightOf(t, func(dir format.Ino) bool {
		isAbove := slices.ContainsFunc(w.above, func(e *container.Entry) bool { return e.Ino == dir })
		return !isAbove && w.dirs.Get(dir) != nil || isRoot && dir == format.RootIno
	})
	s.entryOf = func(dir format.Ino) *container.Entry {
		if e := w.dirs.Get(dir); e != nil {
			return e
		}
		return w.tree.Inode(w.Ctx, dir)
	}
	last := 0
	for round, n := range nodes {
		if maker.IsDir(n.Entry) {
			w.dirs.Add(n.Entry)
		}
		if w.user != nil && !(s.owns(n.Entry) && s.narrow(n.Entry)) {
			continue
		}
		if last == 0 {
			if err := w.makeParent(); err != nil {
				return err
			}
		}
		if w.isMovedTop(n.Entry) && n.Fate != catalog.Outdated && n.Fate != catalog.Displaced {
			if err := w.shieldTop(n.Entry); err != nil {
				return err
			}
		}
		if round != last {
			w.Flush()
		}
		if last = round; w.Stopped() != nil {
			break
		}
		w.rewindSoon(n)
	}
	w.Flush()
	if last == 0 && (!isRoot || w.user != nil) {
		return errNotThen
	}
	return nil
}

// makeParent makes the directory that gets the top, and those above it.
func (w *rewind) makeParent() (err error) {
	d := w.base
	above := w.above
	if w.to != "" {
		// The directories above the top may have kept users out, so new ones admit only the caller.
		d = w.Root
		above = nil
		for name := range strings.SplitSeq(w.to, "/") {
			if name == "." {
				continue
			}
			found := &occupant{Access: maker.AccessOf(w.privateDir())}
			d, err = w.rootDir(d, name, func(o *occupant) error {
				found = o
				return isAnyDir(o)
			})
			if err != nil {
				return env.Wrap(err, "make the directory %s", w.Shown(w.to))
			}
			w.way = append(w.way, found)
		}
	}
	for _, e := range above {
		w.dirs.Add(e)
		at, err := maker.SpotIn(d, baseOf(e.Links[0]))
		if err == nil {
			d, err = w.rewindDir(e, at)
		}
		if err != nil {
			return env.Wrap(err, "make the directory %s: use --to", w.Shown(e.Path()))
		}
	}
	w.places[w.old.Dir] = outcome{dir: d}
	return nil
}

func (w *rewind) rewindSoon(n catalog.Node) {
	if w.explain(n, w.spotOf); n.Fate == catalog.Outdated {
		return
	}
	e := n.Entry
	if n.Fate == catalog.Displaced {
		w.Fail("cannot bring back the files of a directory", e.Path(), errNoDirectory)
		return
	}
	dropAnchors(e)
	var parent *maker.Dir
	if len(e.Links) == 1 && (w.top == w.old || catalog.NameOf(e.Links[0]) != w.old) && !catalog.IsPlaceholder(e) {
		parent = w.places[e.Links[0].Dir].dir
	}
	if !maker.IsDir(e) {
		w.Enqueue(w.shortcut(*e, parent), w.doneInBatch, func() { w.rewindFile(e) })
	} else if _, isDone := w.places[e.Ino]; !isDone {
		w.Enqueue(w.shortcut(*e, parent), func(q *maker.Queued) {
			w.copies[e.Ino] = q.At.Holding(q.Ino)
			w.places[e.Ino] = outcome{dir: w.copies[e.Ino]}
			w.doneInBatch(q)
		}, func() { w.placeOf(e.Ino) })
	}
}

func (w *rewind) rewindDir(e *container.Entry, at maker.Spot) (*maker.Dir, error) {
	if w.to != "" && !w.user.owns(e) { // it is on the way to a file of the user
		d, _, err := w.makeDir(w.privateDir(), at, nil, func(o *occupant) error {
			return o.MayReplace(maker.AccessOf(w.privateDir()))
		})
		return d, err
	}
	if e.Ino == w.privateTop {
		e = new(*e)
		e.Xattrs = slices.Clone(e.Xattrs)
		catalog.MakePrivate(e)
	}
	isCopy := false
	d, isNew, err := w.makeDir(e, at, nil, func(o *occupant) error {
		isCopy = !w.isSameDir(o, e) && w.isMadeFrom(o, e)
		return w.mayHold(o, e)
	})
	if err == nil && (isNew || isCopy) {
		w.copies[e.Ino] = d
	}
	if isNew && catalog.IsPlaceholder(e) {
		w.Warn(unknownDir, d.Path)
	} else if isNew {
		w.done(e, at)
	}
	return d, err
}

// placeOf returns the directory that gets the names of an old one, and makes it if necessary.
func (w *rewind) placeOf(old format.Ino) outcome {
	if o, ok := w.places[old]; ok {
		return o
	}
	e := w.dirs.Get(old)
	if e == nil {
		return outcome{err: cmp.Or(w.Stopped(), errLoop)}
	}
	var o outcome
	at, err := w.spotOf(e.Links[0])
	if o.err = err; err == nil {
		o.dir, o.err = w.rewindDir(e, at)
	}
	if o.err != nil {
		w.Fail("cannot bring back a directory", e.Path(), o.err)
	}
	w.places[old] = o
	return o
}

func (w *rewind) spotOf(l container.Link) (maker.Spot, error) {
	o, name := w.placeOf(l.Dir), catalog.NameOf(l)
	if o.err != nil {
		return maker.Spot{}, o.err
	}
	if name == w.old {
		name = w.top
	}
	return maker.SpotIn(o.dir, name.Base)
}

func (w *rewind) rewindFile(e *container.Entry) {
	known := *e
	isOlder, lacks := w.tree.ChooseVersion(w.Ctx, e)
	var names []maker.Spot
	for _, l := range e.Links {
		at, err := maker.Spot{}, lacks
		if err == nil {
			at, err = w.spotOf(l)
		}
		if err != nil {
			w.Fail("cannot bring back a file", string(l.Path), err)
		} else {
			names = append(names, at)
		}
	}
	ino, free, taken := w.survey(e, names)
	for _, at := range taken {
		w.Fail("a file is left out", at.Path(), errOtherFile)
	}
	if free == nil {
		return
	}
	reportMixed := w.offerExact(&known, free[0])
	if err := w.makeFile(e, ino, free, true); err != nil {
		w.Fail("cannot bring back a file", free[0].Path(), err)
		return
	}
	w.done(e, free[0])
	reportMixed()
	if isOlder {
		w.Warn("a file has older contents: those that it had at that time were not copied", free[0].Path())
	}
}

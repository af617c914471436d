// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// rewind is an undelete that makes a file or a tree as it was at a time. It goes by paths: what has
// moved since, or has other contents now, gets a new inode at its old place.
type rewind struct {
	*builder
	*past
	to      string // the directory that gets the top, or empty for its own
	holders catalog.Holders
	places  map[format.Ino]outcome // keyed by the inode numbers in entries
	copies  map[format.Ino]*dir    // the directories that this run or an earlier one has made, keyed likewise
	ownDirs map[format.Ino]bool    // the directories that a user gets even if they are empty, keyed likewise
}

var (
	errSuperseded = fmt.Errorf("a later directory had its name: %w", unix.EEXIST)
	errOtherFile  = fmt.Errorf("another file, or another version, has its name: move that away, or use --to: %w",
		unix.EEXIST)
	errNoDirectory = fmt.Errorf("the archive has no record of its directory: undelete it without --at: %w",
		unix.ENOENT)
)

func (b *builder) rewind(top, to string) error {
	w := &rewind{builder: b, to: to, places: make(map[format.Ino]outcome), copies: make(map[format.Ino]*dir)}
	err := b.timeline.Search(b.ctx, func() (err error) {
		w.past, err = findPast(b.ctx, b.env.Volume, b.timeline, top)
		if err == nil && b.user != nil {
			err = w.keepOwn()
		}
		return err
	})
	if err != nil {
		return env.Wrap(err, "%s", b.shown(top))
	}
	b.isExact, w.holders = true, b.timeline.NewHolders()
	levels := make(map[int][]format.Ino) // the directories that existed for certain, by their depth
	for _, ino := range sortedKeys(w.dirs) {
		if e := w.all.Get(ino); e != nil && ino != format.RootIno && !b.timeline.IsLate(e) {
			depth := strings.Count(e.Path(), "/")
			e.Links = w.linksOf(e)
			w.holders.Add(e)
			if b.user == nil || w.ownDirs[ino] {
				levels[depth] = append(levels[depth], ino)
			}
		}
	}
	for e := range w.files.All() {
		if e.Links = w.linksOf(e); b.timeline.CanRestore(e) {
			w.holders.Add(e)
		}
	}
	if err := w.makeParent(); err != nil {
		return env.First(b.stopped(), err)
	}
	for _, depth := range slices.Sorted(maps.Keys(levels)) {
		for _, ino := range levels[depth] {
			if e := w.all.Get(ino); e != nil && b.stopped() == nil {
				w.rewindSoon(e)
			}
		}
		b.flush()
	}
	for e := range w.files.All() {
		if b.stopped() != nil {
			break
		}
		w.rewindSoon(e)
	}
	b.flush()
	if b.planned != nil || b.stopped() != nil {
		return b.stopped()
	}
	for _, ino := range sortedKeys(w.copies) {
		if e := w.all.Get(ino); e != nil {
			b.setTimes(w.copies[ino], e)
		}
	}
	return env.First(b.stopped(), b.env.Volume.Commit())
}

// keepOwn leaves out all that the user must not get. If that is everything, the error is the same
// as for a path that had nothing.
func (w *rewind) keepOwn() error {
	t := &locator{volume: w.env.Volume, deleted: w.all, alive: make(map[format.Ino]bool)}
	t.isAbandoned = w.builder.timeline.IsAbandoned()
	s := w.user.sightOf(t, func(dir format.Ino) bool { return w.dirs[dir] })
	isInside := func(e *container.Entry) bool { return len(w.linksOf(e)) > 0 }
	var files int
	w.files, files = s.own(w.builder.timeline, w.files, isInside)
	w.ownDirs = make(map[format.Ino]bool)
	for ino := range w.dirs {
		if e := w.all.Get(ino); e != nil && s.owns(e) && s.narrow(e) {
			w.ownDirs[ino] = true
		}
	}
	if files+len(w.ownDirs) == 0 {
		return errNotThen
	}
	return nil
}

// makeParent makes the directory that gets the top, and those above it.
func (w *rewind) makeParent() (err error) {
	d, old := w.base, w.name.Dir
	if w.dirs[format.RootIno] {
		d, old = w.root, format.RootIno
	}
	if w.to != "" {
		// The directories above the top may have kept users out, so new ones admit only the caller.
		d, w.above = w.root, nil
		for name := range strings.SplitSeq(w.to, "/") {
			if name == "." {
				continue
			}
			if d, err = w.rootDir(d, name, isAnyDir); err != nil {
				return env.Wrap(err, "make the directory %s", w.shown(w.to))
			}
		}
	}
	for _, e := range w.above {
		at, err := spotIn(d, baseOf(e.Links[0]))
		if err == nil {
			d, err = w.rewindDir(e, at)
		}
		if err != nil {
			return env.Wrap(err, "make the directory %s: use --to", w.shown(e.Path()))
		}
	}
	w.places[old] = outcome{dir: d}
	return nil
}

func (w *rewind) rewindSoon(e *container.Entry) {
	e.Links = w.linksOf(e)
	dropAnchors(e)
	var parent *dir
	if len(e.Links) == 1 && w.holders.Allows(e, e.Links[0]) {
		parent = w.places[e.Links[0].Dir].dir
	}
	if !isDir(e) {
		w.enqueue(w.shortcut(*e, parent), w.doneInBatch, func() { w.rewindFile(e) })
	} else if _, isDone := w.places[e.Ino]; !isDone {
		w.enqueue(w.shortcut(*e, parent), func(q *queued) {
			w.copies[e.Ino] = q.at.holding(q.ino)
			w.places[e.Ino] = outcome{dir: w.copies[e.Ino]}
			w.doneInBatch(q)
		}, func() { w.placeOf(e.Ino) })
	}
}

func (w *rewind) rewindDir(e *container.Entry, at spot) (*dir, error) {
	if w.to != "" && !w.user.owns(e) { // it is on the way to a file of the user
		d, _, err := w.makeDir(w.privateDir(), at, nil, func(o *occupant) error {
			return o.mayStandIn(accessOf(w.privateDir()))
		})
		return d, err
	}
	isCopy := false
	d, isNew, err := w.makeDir(e, at, nil, func(o *occupant) error {
		isCopy = !w.isSameDir(o, e) && w.isMadeFrom(o, e)
		return w.mayHold(o, e)
	})
	if err == nil && (isNew || isCopy) {
		w.copies[e.Ino] = d
	}
	if isNew {
		w.done(e, at)
	}
	return d, err
}

// placeOf returns the directory that gets the names of an old one, and makes it if necessary.
func (w *rewind) placeOf(old format.Ino) outcome {
	if o, ok := w.places[old]; ok {
		return o
	}
	e := w.all.Get(old)
	if e == nil || len(w.linksOf(e)) == 0 {
		return outcome{err: errNoDirectory}
	}
	w.places[old] = outcome{err: errLoop}
	var o outcome
	at, err := w.spotOf(e, w.linksOf(e)[0])
	if o.err = err; err == nil {
		o.dir, o.err = w.rewindDir(e, at)
	}
	if o.err != nil && o.err != errSuperseded {
		w.fail("cannot bring back a directory", e.Path(), o.err)
	}
	w.places[old] = o
	return o
}

func (w *rewind) spotOf(e *container.Entry, l container.Link) (spot, error) {
	if !w.holders.Allows(e, l) {
		return spot{}, errSuperseded
	}
	o := w.placeOf(l.Dir)
	if o.err != nil {
		return spot{}, o.err
	}
	return spotIn(o.dir, baseOf(l))
}

// isSuperseded reports whether a later inode had a name, or that of a directory above it.
func (w *rewind) isSuperseded(e *container.Entry, l container.Link) bool {
	return w.holders.IsSuperseded(e, l) || w.placeOf(l.Dir).err == errSuperseded
}

func (w *rewind) rewindFile(e *container.Entry) {
	isOlder, lacks := w.builder.timeline.ChooseVersion(w.ctx, e)
	var names []spot
	for _, l := range e.Links {
		if w.isSuperseded(e, l) {
			continue
		}
		at, err := spot{}, lacks
		if err == nil {
			at, err = w.spotOf(e, l)
		}
		if err != nil {
			w.fail("cannot bring back a file", string(l.Path), err)
		} else {
			names = append(names, at)
		}
	}
	ino, free, taken := w.survey(e, names)
	for _, at := range taken {
		w.fail("a file is left out", at.path(), errOtherFile)
	}
	if free == nil {
		return
	}
	if err := w.makeFile(e, ino, free, true); err != nil {
		w.fail("cannot bring back a file", free[0].path(), err)
		return
	}
	w.done(e, free[0])
	if isOlder {
		w.warn("a file has older contents: those that it had at that time were not copied", free[0].path())
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"slices"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/format"
)

// An undelete makes its inodes from the newest on, since the last one that had a name gets it. That
// order does not matter for a directory whose path no other inode wants. So these directories come
// first, in batches, one level after the other.

// uncontestedDirs returns such directories, the upper ones first.
func (u *revival) uncontestedDirs(wanted *catalog.Entries) (dirs []format.Ino) {
	claims := make(map[string]int) // keyed by path
	for e := range u.deleted.Loaded() {
		if len(e.Links) == 1 && wanted.Get(e.Ino) != nil && !u.timeline.IsShared(e) && u.ofDir(e.Ino) != nil {
			dirs = append(dirs, e.Ino)
			claims[u.ofDir(e.Ino).path] = 0
		}
	}
	if len(dirs) < 2 { // nothing to share
		return nil
	}
	for e := range wanted.All() {
		for _, l := range e.Links {
			path := u.of(l).path
			if n, ok := claims[path]; ok {
				claims[path] = n + 1
			}
		}
	}
	slices.SortStableFunc(dirs, func(x, y format.Ino) int { return cmp.Compare(u.ofDir(x).depth, u.ofDir(y).depth) })
	return slices.DeleteFunc(dirs, func(old format.Ino) bool { return claims[u.ofDir(old).path] != 1 })
}

// makeDirs makes the uncontested directories, except for those below a contested one.
func (u *revival) makeDirs(wanted *catalog.Entries) {
	depth := 0
	for _, old := range u.uncontestedDirs(wanted) {
		if u.ofDir(old).depth != depth {
			depth = u.ofDir(old).depth
			u.Flush()
		}
		e := u.deleted.Get(old)
		if e == nil || u.Stopped() != nil {
			break
		}
		alone := func() { u.dirOf(container.Link{Dir: old}) }
		parent := u.readyDir(e.Links[0])
		if u.present(old) != 0 || parent == nil && depth == len(u.top) {
			alone()
		} else if parent != nil {
			u.Enqueue(u.dirShortcut(e, parent), u.madeDir, alone)
		}
	}
	u.Flush()
}

// readyDir returns the directory for a link, or nil if that must be made first.
func (u *revival) readyDir(l container.Link) *maker.Dir {
	if u.dirs[l.Dir].dir == nil && u.present(l.Dir) != 0 {
		return u.dirOf(l).dir
	}
	return u.dirs[l.Dir].dir
}

// dirShortcut is [builder.shortcut] for a directory, which gets its mark in the same step.
func (u *revival) dirShortcut(e *container.Entry, parent *maker.Dir) *maker.Queued {
	q := u.shortcut(*e, parent)
	if q != nil && !u.isAbandoned && !q.Whole.Xattrs.Add(inode.RemadeMark, []byte(remadeText(e.Ino, false))) {
		return nil
	}
	return q
}

func (u *revival) madeDir(q *maker.Queued) {
	d := q.At.Holding(q.Ino)
	u.dirs[q.Entry.Ino], u.unfinished[q.Entry.Ino] = outcome{dir: d}, d
	u.doneInBatch(q)
}

// finishDirs gives the new directories their times, and then records that in their marks.
func (u *revival) finishDirs() (err error) {
	for batch := range slices.Chunk(sortedKeys(u.unfinished), env.MaxTogether) {
		for _, old := range batch {
			e := u.deleted.Get(old)
			if e == nil {
				return u.Stopped()
			}
			u.setTimes(u.unfinished[old], e)
		}
		env.Together(u.volume, batch, func(v env.Volume, _ int, old format.Ino) {
			markErr := env.IgnoreGone(u.mark(v, remade{u.unfinished[old].Ino, true}, old))
			err = cmp.Or(err, markErr)
		})
		if err != nil {
			return err
		}
	}
	return env.First(u.Stopped(), u.volume.Commit())
}

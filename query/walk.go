// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/btree/view/paths"
	"scoutfs/format"
)

const (
	entryBatch = 4096
	maxTries   = 100 // the most attempts at one step, each with a newer view
)

// walker visits the files of a run through the entries of their directories.
type walker struct {
	*visitor
	view *view.View
	// Each keeps its own leaves: directories and other inodes have separate ranges of numbers.
	lists, dirs, files *view.Cursor
	cache              view.Cache
	entries            batch
	visited            uint64
}

// level is a directory that the walk is in.
type level struct {
	dir     *paths.Dir
	pos     uint64 // the position of the next entry, or atEnd
	subdirs []*paths.Dir
}

const atEnd = math.MaxUint64

func (r *run) newWalker(v *visitor) *walker {
	w := &walker{visitor: v}
	w.use(r.View)
	return w
}

func (w *walker) use(v *view.View) {
	w.view = v
	w.lists = w.cache.Cursor(v)
	w.dirs = w.cache.Cursor(v)
	w.files = w.cache.Cursor(v)
	w.inside = nil
	clear(w.others)
}

func (w *walker) close() {
	w.lists.Close()
	w.dirs.Close()
	w.files.Close()
	w.cache.Clear()
}

// list reads some entries of a directory from a position on, and returns the next position. It
// sorts them by inode.
func (w *walker) list(dir format.Ino, pos uint64) (next uint64, _ error) {
	w.entries.reset()
	next = atEnd
	for n := range w.lists.Entries(dir, pos) {
		if len(w.entries.names) == entryBatch {
			next = n.Pos
			break
		}
		w.entries.add(n)
	}
	slices.SortFunc(w.entries.names, func(x, y view.Name) int { return cmp.Compare(x.Ino, y.Ino) })
	err := w.lists.Err()
	if err != nil {
		w.lists.Reset()
	}
	if d := (*view.Damage)(nil); errors.As(err, &d) {
		if hi := &d.Keys.Hi; hi.Less(new(format.KeyReaddir(dir, atEnd))) {
			next = max(hi.Second, pos) + 1
		}
	}
	return next, err
}

// walk visits the roots, and with descend all that is below them.
func (w *walker) walk(descend bool) error {
	for _, root := range w.Roots {
		var top *paths.Dir
		err := w.step(func(lost map[format.Ino]bool) (err error) {
			top = nil
			if !lost[root.Ino] {
				top, err = w.visitRoot(root)
			}
			return err
		})
		if err == nil && top != nil && descend {
			err = w.descend(root, top)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// visitRoot visits a root, and returns its directory if the walk goes into it.
func (w *walker) visitRoot(root *Root) (*paths.Dir, error) {
	isDir, err := w.visitAt(w.dirs, File{Root: root, Name: baseName(root.Path)}, root.Ino)
	if !isDir {
		return nil, err
	}
	return w.dir(root.Ino), w.err
}

func (w *walker) descend(root *Root, top *paths.Dir) error {
	stack, open := []level{{dir: top}}, map[format.Ino]bool{top.Ino: true}
	for len(stack) > 0 {
		switch l := &stack[len(stack)-1]; {
		case len(l.subdirs) > 0:
			d := l.subdirs[0]
			// It can be open if a newer view has it below one of its former subdirectories.
			l.subdirs = l.subdirs[1:]
			if !open[d.Ino] {
				stack, open[d.Ino] = append(stack, level{dir: d}), true
			}
		case l.pos != atEnd:
			if err := w.visitEntries(File{Root: root, Top: top, Dir: l.dir}, l); err != nil {
				return err
			}
		default:
			delete(open, l.dir.Ino)
			stack = stack[:len(stack)-1]
		}
	}
	return nil
}

// visitEntries visits the next entries of a directory.
func (w *walker) visitEntries(f File, l *level) error {
	pos := l.pos
	return w.step(func(lost map[format.Ino]bool) (err error) {
		l.subdirs = nil
		if l.pos, err = w.list(l.dir.Ino, pos); errors.As(err, new(*view.Damage)) {
			f.v, f.Name = w.visitor, nil
			w.problems = append(w.problems, fmt.Errorf("cannot read all entries of '%s': %w", f.AppendPath(nil), err))
		} else if err != nil {
			return err
		}
		fetched := 0
		for i, n := range w.entries.names {
			if i == fetched {
				fetched += w.cache.Prefetch(w.files, w.entries.names[i:])
			}
			c := w.files
			if n.Type == format.DirentDir {
				c = w.dirs
			}
			f.Name, f.pos = n.Name, n.Pos
			if lost[n.Ino] {
				continue
			}
			isDir, err := w.visitAt(c, f, n.Ino)
			if err != nil {
				return err
			}
			if isDir {
				l.subdirs = append(l.subdirs, w.paths.Child(l.dir, n.Ino, n.Pos, string(n.Name)))
			}
		}
		return nil
	})
}

// lostFile is the error for a file that damage has spoiled after a part of it was visited.
type lostFile struct {
	ino format.Ino
	error
}

// visitAt visits an inode under the name of f, and reports whether the walk goes into it.
func (w *walker) visitAt(c *view.Cursor, f File, ino format.Ino) (isDir bool, err error) {
	f.Inode, f.v = c.Inode(ino), w.visitor
	if f.Inode != nil {
		w.start(f.Inode)
		w.file = f
		w.visited++
		err = w.visit()
		isDir = err == nil && f.Type() == syscall.S_IFDIR && !w.file.pruned && w.reaches(f.Depth()+1)
	}
	why := c.Err()
	switch {
	case why == nil && f.Inode != nil:
		w.remember()
		return isDir, err
	case why == nil:
		why = syscall.ENOENT
	default:
		c.Reset()
		if !errors.As(why, new(*view.Damage)) {
			return false, why
		}
	}
	why = fmt.Errorf("cannot read '%s': %w", f.AppendPath(nil), why)
	if f.Inode != nil {
		return false, &lostFile{ino, why}
	}
	w.problems = append(w.problems, why)
	return false, nil
}

// step fills the part with fn, and emits it. It starts again without a file that is lost, and with
// a newer view if the volume has reused a block.
func (w *walker) step(fn func(lost map[format.Ino]bool) error) error {
	var lost map[format.Ino]bool
	for tries := 0; w.ctx.Err() == nil; {
		w.reset()
		err := fn(lost)
		if file, ok := err.(*lostFile); ok {
			w.Report(file.error)
			if lost == nil {
				lost = make(map[format.Ino]bool)
			}
			lost[file.ino] = true
			continue
		}
		if err == nil {
			w.showProgress(w.visited, 0)
			return w.emit()
		}
		if tries++; !errors.Is(err, view.ErrStale) || tries == maxTries {
			return err
		}
		newer, err := w.view.Newest()
		if err != nil {
			return err
		}
		w.close()
		w.use(newer)
	}
	return context.Cause(w.ctx)
}

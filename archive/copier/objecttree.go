// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// directoriesFile is in the state directory. Its xattrs say where the objects have directories with
// members. They cannot be marks of the directories: a path outlives its inode, and a mark would
// bring the directory back through the index.
const directoriesFile = "directories"

func pathSum(path string) string { return fmt.Sprintf("%016x", xxhash.Sum64String(path)) }

// usedNote exists if an object has members below a path.
func usedNote(path string) string { return "scoutfs.hide.archive.used." + pathSum(path) }

// pathNote has the checksum of the path below which a destination has the entries of a directory.
func pathNote(to string, dir format.Ino) string {
	return fmt.Sprintf("scoutfs.hide.archive.path.%s.%d", to, dir)
}

// maxRemembered bounds each cache of an objectTree.
const maxRemembered = 4096

// objectTree is the [container.Tree] of one object. Its failures must not keep a file from its
// copy, so it only logs them.
type objectTree struct {
	*Copier
	to         string
	generation uint64
	notes      format.Ino   // 0 if there is no such file
	table      *inode.Table // the copier's table, or the one from [inode.Together]

	dirs  map[string]*container.Entry // keyed by path
	used  map[string]bool
	moved map[format.Ino]string // directories whose entries the destination has below another path
}

func (c *Copier) newObjectTree(to string, generation uint64) *objectTree {
	l := &objectTree{Copier: c, to: to, generation: generation, table: c.inodes, dirs: map[string]*container.Entry{},
		used: map[string]bool{}, moved: map[format.Ino]string{}}
	v := c.env.Volume
	st, err := v.Lookup(c.dir.Ino(), directoriesFile)
	if err == unix.ENOENT {
		if _, err = state.MakeFile(v, c.dir.Ino(), directoriesFile); err == nil || err == unix.EEXIST {
			st, err = v.Lookup(c.dir.Ino(), directoriesFile)
		}
	}
	l.warn(err)
	if err == nil {
		l.notes = st.Ino
	}
	return l
}

func (l *objectTree) warn(err error) {
	if err != nil {
		l.env.Rare.Warn("layout",
			"cannot read an inode for an object: tar may not put all files in place; see the log of the mount",
			"err", err)
	}
}

func (l *objectTree) note(name string) string {
	if l.notes == 0 {
		return ""
	}
	value, err := l.table.Volume().GetXattr(l.notes, name)
	l.warn(env.Ignore(err, unix.ENODATA))
	return string(value)
}

func (l *objectTree) setNote(name, value string) {
	if l.notes != 0 {
		l.warn(l.table.Volume().SetHidden(l.notes, name, value, 0))
	}
}

func remember[V any](cache map[string]V, path string, v V) {
	if len(cache) >= maxRemembered {
		clear(cache)
	}
	cache[path] = v
}

// Directory implements [container.Tree].
func (l *objectTree) Directory(ino format.Ino, path string) (e *container.Entry) {
	if e, ok := l.dirs[path]; ok {
		return e
	}
	if !isPlaceholder(path, ino) {
		e = l.examine(ino)
	} else if f, err := l.table.Nameless(ino); err == nil { // its real path is long, and of no use
		e = &f.Entry
	}
	isTracked := e != nil && !isPlaceholder(path, ino)
	last := ""
	if isTracked {
		last = l.lastPath(ino, path)
	}
	if last != pathSum(path) && !l.WasDirectory(path) {
		l.setNote(usedNote(path), "1")
	}
	if isTracked && last == "" {
		l.setNote(pathNote(l.to, ino), pathSum(path))
	}
	// A directory that was removed or moved since its entry was read must not pass its attributes,
	// or the lack of them, to those that are at its old path and above.
	if e == nil || isTracked && e.Path() != path {
		if st, err := inode.Resolve(l.env.Volume, path); err == nil && st.Type() == unix.S_IFDIR {
			e = l.examine(st.Ino)
		}
	}
	remember(l.dirs, path, e)
	remember(l.used, path, true)
	return e
}

// isPlaceholder reports whether a path stands for a directory that is too deep to have its own.
func isPlaceholder(path string, dir format.Ino) bool {
	return path == fmt.Sprintf("%s/%d", inode.LostDir, dir)
}

// noticeMoves looks for directories that have moved.
func (l *objectTree) noticeMoves(items []*item) {
	dirs := slices.DeleteFunc(slices.Clone(items), func(it *item) bool {
		return it.err != nil || it.Type() != unix.S_IFDIR || len(it.Links) == 0 ||
			isPlaceholder(filepath.Dir(it.Path()), it.Links[0].Dir)
	})
	together(l, dirs, func(l *objectTree, it *item) { l.lastPath(it.Ino, it.Path()) })
}

// together is [inode.Together] with an objectTree whose calls share requests.
func together[T any](l *objectTree, list []T, fn func(*objectTree, T)) {
	inode.Together(l.table, list, func(t *inode.Table, _ int, x T) {
		own := *l
		own.table = t
		fn(&own, x)
	})
}

func (l *objectTree) examine(ino format.Ino) *container.Entry {
	if ino == 0 {
		return nil
	}
	f, err := l.table.Examine(ino, inode.Brief)
	l.warn(err)
	if f == nil {
		return nil
	}
	return &f.Entry
}

// lastPath returns the path note of a directory that is now at path, and notices if it has moved.
func (l *objectTree) lastPath(dir format.Ino, path string) string {
	last := l.note(pathNote(l.to, dir))
	if last != "" && last != pathSum(path) {
		l.moved[dir] = path
	}
	return last
}

// WasDirectory implements [container.Tree].
func (l *objectTree) WasDirectory(path string) bool {
	was, ok := l.used[path]
	if !ok {
		was = l.note(usedNote(path)) != ""
		remember(l.used, path, was)
	}
	return was
}

// enterAhead calls [objectTree.Directory] for the directories of the first names of files, in
// lockstep. It takes each directory and each path once, since a second call must see the notes of
// the first.
func (l *objectTree) enterAhead(items []*item) {
	var dirs []container.Link
	for _, it := range items {
		if it.err != nil || len(it.Links) == 0 {
			continue
		}
		d := container.Link{Dir: it.Links[0].Dir, Path: container.Name(filepath.Dir(it.Path()))}
		isSame := func(other container.Link) bool { return other.Dir == d.Dir || other.Path == d.Path }
		if _, ok := l.dirs[string(d.Path)]; !ok && d.Path != "." && !slices.ContainsFunc(dirs, isSame) {
			dirs = append(dirs, d)
		}
	}
	if len(dirs) < 2 { // nothing to share
		return
	}
	together(l, dirs, func(l *objectTree, d container.Link) { l.Directory(d.Dir, string(d.Path)) })
}

// readAhead gets the answers of [objectTree.WasDirectory] for the first names of files with one
// request, and those of [objectTree.Directory] with a few.
func (l *objectTree) readAhead(items []*item) {
	if l.notes == 0 {
		return
	}
	if len(l.used) > maxRemembered/2 { // leaves room for the items and their directories
		clear(l.used)
	}
	env.Together(l.env.Volume, items, func(v env.Volume, _ int, it *item) {
		if _, ok := l.used[it.Path()]; ok || it.err != nil || it.Type() == unix.S_IFDIR {
			return
		}
		if value, err := v.GetXattr(l.notes, usedNote(it.Path())); err == nil || err == unix.ENODATA {
			l.used[it.Path()] = len(value) > 0
		}
	})
	l.enterAhead(items)
}

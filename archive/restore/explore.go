// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"maps"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/client"
	"scoutfs/format"
)

// A guide finds entries by their directories. So a search first goes down the path, in the volume
// and in the archive, and finds all directories whose entries may lie on it.

// descend returns the names with which the path can end, and the directories that may have them.
// With withMoved it also follows directories that have left the path.
func (t *locator) descend(withMoved bool) (last catalog.Selection, level []format.Ino, _ error) {
	level = append(t.deleted.At(".", false), format.RootIno)
	for i, name := range t.top {
		last = catalog.NewSelection()
		next := t.deleted.At(path.Join(t.top[:i+1]...), false)
		for _, old := range level {
			last.Names[catalog.Name{Dir: old, Base: name}] = true
			if ino := t.present(old); ino != 0 {
				st, err := t.volume.Lookup(ino, name)
				if err := env.Ignore(env.IgnoreGone(err), unix.ENOTDIR, unix.ENAMETOOLONG); err != nil {
					return last, nil, env.Wrap(err, "look up %s", path.Join(t.top[:i+1]...))
				}
				if err == nil && st.Type() == unix.S_IFDIR {
					next = append(next, st.Ino)
				}
			}
		}
		if level = t.withOlds(append(next, t.deleted.Named(last)...)); !withMoved {
			level = t.onPath(level, i+1)
		}
	}
	return last, level, nil
}

// withOlds adds the deleted directories that an undelete has made again as one of a list.
func (t *locator) withOlds(list []format.Ino) []format.Ino {
	for _, ino := range list {
		if old, ok := t.olds[ino]; ok {
			list = append(list, old)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// onPath leaves out the directories that are known not to start with some names of the path.
func (t *locator) onPath(list []format.Ino, names int) []format.Ino {
	t.deleted.Fetch(list)
	return slices.DeleteFunc(list, func(old format.Ino) bool {
		p := t.ofDir(old)
		return p != nil && p.matched != names
	})
}

// explore returns all names that may be at or below the path. It reports false if these are too
// many, or if a directory of the volume cannot be read.
func (t *locator) explore(isStopped func() bool) (_ catalog.Selection, ok bool) {
	q, level, err := t.descend(false)
	if err != nil {
		return q, false
	}
	level = append(level, t.onPath(t.deleted.At(path.Join(t.top...), true), len(t.top))...)
	for len(level) > 0 {
		parents := catalog.NewSelection()
		var next []format.Ino
		for _, old := range level {
			if q.Dirs[old] {
				continue
			}
			if q.Dirs[old], parents.Dirs[old] = true, true; len(q.Dirs)+len(next) > catalog.MaxSelection ||
				isStopped() {
				return q, false
			}
			if t.present(old) != old {
				continue
			}
			err := t.volume.ReadDir(old, func(e client.DirEntry) error {
				if e.Type == unix.S_IFDIR {
					next = append(next, e.Ino)
				}
				return nil
			})
			if env.Ignore(env.IgnoreGone(err), unix.ENOTDIR) != nil {
				return q, false
			}
		}
		level = t.onPath(t.withOlds(append(next, t.deleted.Named(parents)...)), len(t.top))
	}
	return q, true
}

// hasRecordedPath reports whether a link was at or below the path when its entry was made.
func (t *locator) hasRecordedPath(l container.Link) bool {
	return inode.IsBelow(string(l.Path), t.topPath)
}

func sortedKeys[V any](m map[format.Ino]V) []format.Ino { return slices.Sorted(maps.Keys(m)) }

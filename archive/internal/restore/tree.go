// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
)

// tree finds the paths of entries through the entries of their directories.
type tree struct {
	entries map[format.Ino]*container.Entry
	holders map[container.Link]format.Ino // by directory and name; nil: no inode loses its name
	dirs    map[format.Ino]string
}

func nameOf(l container.Link) container.Link {
	return container.Link{Dir: l.Dir, Path: container.Name(filepath.Base(string(l.Path)))}
}

func lostPath(e *container.Entry) string {
	return fmt.Sprintf("%s/%d/%s", inode.LostDir, e.Ino, filepath.Base(e.Path()))
}

// paths returns at least one path.
func (t *tree) paths(e *container.Entry) (list []string) {
	if e.Ino == format.RootIno {
		return []string{"."}
	}
	if path, ok := t.dirs[e.Ino]; ok {
		return []string{path}
	}
	if e.Type() == unix.S_IFDIR {
		t.dirs[e.Ino] = lostPath(e) // entries of different times may form a loop
		defer func() { t.dirs[e.Ino] = list[0] }()
	}
	for _, l := range e.Links {
		name := nameOf(l)
		switch parent := t.entries[l.Dir]; {
		case cmp.Or(t.holders[name], e.Ino) != e.Ino:
		case parent == nil || parent.Type() != unix.S_IFDIR:
			list = append(list, string(l.Path))
		default:
			list = append(list, filepath.Join(t.paths(parent)[0], string(name.Path)))
		}
	}
	if list == nil {
		list = []string{lostPath(e)}
	}
	return list
}

// sorted returns the entries that keep accepts by path, so directories before their contents, and the newest of a path first.
func (t *tree) sorted(keep func(*container.Entry) bool) (list []*container.Entry) {
	paths := make(map[format.Ino]string)
	for _, ino := range slices.Sorted(maps.Keys(t.entries)) { // a loop is cut at the same place each time
		if e := t.entries[ino]; ino != format.RootIno && keep(e) {
			list, paths[ino] = append(list, e), t.paths(e)[0]
		}
	}
	slices.SortFunc(list, func(x, y *container.Entry) int {
		return cmp.Or(cmp.Compare(paths[x.Ino], paths[y.Ino]), catalog.NewestFirst(x, y))
	})
	return list
}

func isDir(e *container.Entry) bool { return e.Type() == unix.S_IFDIR }

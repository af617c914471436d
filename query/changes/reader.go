// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"iter"
	"slices"
	"strings"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	maxPath = 1<<16 - 32 // bytes, about the limit of the ioctl INO_PATH
	maxDirs = 1 << 16    // the most directories whose names a reader remembers
)

// reader answers the questions of a [Feed] from a view.
type reader struct {
	files   *view.Cursor
	parents *view.Cursor // a separate cursor, so that the cursor files stays in its leaves
	dirs    map[format.Ino]dirName
}

// dirName is the name of a directory. parent is 0 if it has none.
type dirName struct {
	parent format.Ino
	name   string
}

func newReader(v *view.View) *reader {
	return &reader{v.Cursor(), v.Cursor(), map[format.Ino]dirName{}}
}

func (r *reader) close() {
	r.files.Close()
	r.parents.Close()
}

// WalkInodes implements [Inodes].
func (r *reader) WalkInodes(index client.Index, first, last format.IocWalkEntry, buf []format.IocWalkEntry,
) ([]format.IocWalkEntry, error) {
	key := format.KeyMetaSeq
	if index == client.DataSeq {
		key = format.KeyDataSeq
	}
	list := buf[:0]
	for it := range r.files.Items(key(first.Major, first.Ino), key(last.Major, last.Ino)) {
		list = append(list, format.IocWalkEntry{Major: it.Key.Second, Ino: format.Ino(it.Key.Third)})
		if len(list) == len(buf) {
			break
		}
	}
	return list, r.files.Err()
}

// StatInode implements [Inodes]. It returns the mode, the size and the count of links.
func (r *reader) StatInode(ino format.Ino) (client.Stat, error) {
	in := r.files.Inode(ino)
	if err := r.files.Err(); err != nil {
		return client.Stat{}, err
	}
	if in == nil {
		return client.Stat{}, syscall.ESTALE
	}
	return client.Stat{Ino: ino, Mode: in.Mode, Nlink: in.Nlink, Size: sizeOf(in)}, nil
}

func sizeOf(in *view.Inode) int64 {
	if in.Type() == syscall.S_IFLNK && in.Size > 0 {
		return int64(in.Size) - 1 // the stored size counts a NUL
	}
	return int64(in.Size)
}

// Paths implements [Inodes].
func (r *reader) Paths(ino format.Ino) iter.Seq2[client.Path, error] {
	return func(yield func(client.Path, error) bool) {
		if in := r.files.Inode(ino); in != nil {
			for n := range in.Names() {
				path, deep, err := r.path(&n)
				if deep {
					err = syscall.ENAMETOOLONG
				}
				if !yield(client.Path{Dir: n.Dir, Pos: n.Pos, Path: []byte(path)}, err) || err != nil {
					return
				}
			}
		}
		if err := r.files.Err(); err != nil {
			yield(client.Path{}, err)
		}
	}
}

// path returns the path of a name. It is empty if it is too long, which deep says, or if damage has
// cut a directory off from the root.
func (r *reader) path(n *view.Name) (path string, deep bool, err error) {
	parts, length := []string{string(n.Name)}, len(n.Name)
	for dir := n.Dir; dir != format.RootIno; {
		d, err := r.dirName(dir)
		if err != nil || d.parent == 0 {
			return "", false, err
		}
		if length += 1 + len(d.name); length > maxPath {
			return "", true, nil
		}
		parts, dir = append(parts, d.name), d.parent
	}
	slices.Reverse(parts)
	return strings.Join(parts, "/"), false, nil
}

func (r *reader) dirName(dir format.Ino) (dirName, error) {
	d, ok := r.dirs[dir]
	if ok {
		return d, nil
	}
	if in := r.parents.Inode(dir); in != nil {
		for n := range in.Names() {
			d = dirName{n.Dir, string(n.Name)}
			break
		}
	}
	if err := r.parents.Err(); err != nil {
		return d, err
	}
	if len(r.dirs) == maxDirs {
		clear(r.dirs)
	}
	r.dirs[dir] = d
	return d, nil
}

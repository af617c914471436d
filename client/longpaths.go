// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"iter"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// PathsOfAnyLength is [File.Paths] without its limit. From the first path that is too long on, it
// takes an ioctl for each directory of a path.
func (f File) PathsOfAnyLength(ino format.Ino) iter.Seq2[Path, error] {
	return func(yield func(Path, error) bool) {
		var last Path
		for p, err := range f.Paths(ino) {
			if err == unix.ENAMETOOLONG {
				f.climbPaths(ino, last, yield)
				return
			}
			last = p
			if !yield(p, err) {
				return
			}
		}
	}
}

// climbPaths yields the paths of ino that follow last.
func (f File) climbPaths(ino format.Ino, last Path, yield func(Path, error) bool) {
	for e, err := range f.ReferringEntries(ino) {
		if err != nil {
			yield(Path{}, err)
			return
		}
		if e.DirIno < last.Dir || e.DirIno == last.Dir && e.DirPos <= last.Pos {
			continue
		}
		path, err := f.climb(e.DirIno, e.Name)
		if !yield(Path{e.DirIno, e.DirPos, path}, err) || err != nil {
			return
		}
	}
}

// climb returns the path of a name in dir. Like the ioctl, it fails with ELOOP if directories above
// are being removed or moved.
func (f File) climb(dir format.Ino, name []byte) ([]byte, error) {
	names, seen := [][]byte{name}, make(map[format.Ino]bool)
	for dir != format.RootIno {
		if seen[dir] {
			return nil, unix.ELOOP
		}
		seen[dir] = true
		for e, err := range f.ReferringEntries(dir) {
			if err != nil {
				return nil, err
			}
			names, dir = append(names, bytes.Clone(e.Name)), e.DirIno
			break
		}
	}
	slices.Reverse(names)
	return bytes.Join(names, []byte("/")), nil
}

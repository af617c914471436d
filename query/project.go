// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"errors"
	"strings"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/btree/view/paths"
	"scoutfs/format"
)

// ProjectPath returns the path of the top directory of the file's project, from the root of the
// volume. It does so for that directory itself, and for a root of the query below it. For other
// files it returns "", so that a run learns the paths of its projects at little cost.
func (f *File) ProjectPath() string {
	var top *paths.Dir
	switch {
	case f.Proj == 0:
	case isTopOf(f.Inode, f.Proj):
		top = f.v.dir(f.Ino)
	case f.Root != nil && f.Dir == nil:
		top = f.topAbove()
	}
	if top == nil {
		return ""
	}
	return strings.TrimSuffix(string(top.AppendPath(nil, nil)), "/")
}

// topAbove looks for the top directory of the file's project among its ancestors.
func (f *File) topAbove() *paths.Dir {
	c := f.View().Cursor()
	defer c.Close()
	for n := range f.v.allNames() {
		for d := f.v.dir(n.Dir); d != nil; d = d.Parent {
			if in := c.Inode(d.Ino); in != nil && isTopOf(in, f.Proj) {
				return d
			}
		}
	}
	if err := c.Err(); errors.As(err, new(*view.Damage)) {
		f.v.problems = append(f.v.problems, err)
	} else if err != nil {
		f.v.err = err
	}
	return nil
}

func isTopOf(in *view.Inode, project uint64) bool {
	if in.Type() != syscall.S_IFDIR || in.NextXattrID == 0 {
		return false
	}
	for _, value := range in.Xattrs(func(name []byte) bool { return string(name) == format.ProjectTopXattr }) {
		if id, _ := format.ParseNumber(value); id == project {
			return true
		}
	}
	return false
}

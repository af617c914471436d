// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/format"
	"scoutfs/internal/client"
)

// Resolve returns the inode at a path from the root of the volume. It follows no symbolic link.
func Resolve(v env.Volume, path string) (client.Stat, error) {
	st, err := v.Stat(format.RootIno)
	for name := range strings.SplitSeq(path, "/") {
		if err == nil && name != "." {
			st, err = v.Lookup(st.Ino, name)
		}
	}
	return st, err
}

// Walk calls fn for the regular files at and below paths of the host, once for each inode. It
// reports what it cannot read, and goes on.
func (t *Table) Walk(ctx context.Context, hostPaths []string, d Detail, r *env.Report,
	fn func(path string, f *File) error) error {
	w := walker{Table: t, detail: d, report: r, fn: fn, linked: make(map[format.Ino]bool)}
	v := t.env.Volume
	for _, path := range hostPaths {
		rel, err := v.Relative(path)
		if err != nil {
			return err
		}
		w.path = []byte(strings.TrimSuffix(v.Dir(), "/") + "/" + rel)
		if rel == "." {
			w.path = []byte(v.Dir())
		}
		st, err := Resolve(v, rel)
		if err != nil {
			t.env.Fail(r, "cannot read a file", string(w.path), err)
			continue
		}
		w.paths = t.newPaths()
		if err := w.visit(ctx, st.Ino, st.Type()); err != nil {
			return err
		}
	}
	return nil
}

type walker struct {
	*Table
	detail Detail
	report *env.Report
	fn     func(string, *File) error
	linked map[format.Ino]bool
	path   []byte // of the inode that is visited
	paths  *paths
}

func (w *walker) visit(ctx context.Context, ino format.Ino, kind uint32) (err error) {
	var f *File
	var list []client.DirEntry
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case kind == unix.S_IFREG && !w.linked[ino]:
		f, err = w.examine(ino, w.detail, w.paths)
	case kind == unix.S_IFDIR && ino != w.dir.Ino():
		list, err = env.List(w.env.Volume, ino)
	}
	if err != nil {
		if !env.IsGone(err) {
			w.env.Fail(w.report, "cannot read a file", string(w.path), err)
		}
		return nil
	}
	if f != nil {
		if len(f.Links) > 1 {
			w.linked[ino] = true
		}
		return w.fn(string(w.path), f)
	}
	slices.SortFunc(list, func(x, y client.DirEntry) int { return cmp.Compare(x.Name, y.Name) })
	dir := len(w.path)
	for _, e := range list {
		if e.Type == unix.S_IFDIR {
			if _, err := w.env.Volume.Lookup(ino, e.Name); err == unix.EXDEV {
				continue
			}
		}
		w.path = append(append(w.path[:dir], '/'), e.Name...)
		if err := w.visit(ctx, e.Ino, e.Type); err != nil {
			return err
		}
	}
	return nil
}

// Report says that an inode cannot be read.
func (t *Table) Report(r *env.Report, ino format.Ino, err error) {
	t.env.Fail(r, "cannot read an inode: see the log of the mount", fmt.Sprint("inode ", ino), err)
}

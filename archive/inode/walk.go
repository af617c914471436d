// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/client"
	"scoutfs/format"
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
	return w.run(ctx, hostPaths)
}

// WalkNames is [Table.Walk] that calls fn for each name of a file.
func (t *Table) WalkNames(ctx context.Context, hostPath string, r *env.Report, fn func(string, *File) error) error {
	w := walker{Table: t, detail: Brief, report: r, fn: fn}
	return w.run(ctx, []string{hostPath})
}

func (w *walker) run(ctx context.Context, hostPaths []string) error {
	v := w.env.Volume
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
			w.env.Fail(w.report, "cannot read a file", string(w.path), err)
			continue
		}
		w.paths = w.newPaths()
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
	linked map[format.Ino]bool // nil: each name counts
	path   []byte              // the path of the inode that is being visited
	paths  *paths
}

func (w *walker) visit(ctx context.Context, ino format.Ino, kind uint32) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case kind == unix.S_IFREG && !w.linked[ino]:
		return w.found(w.examine(ino, w.detail, w.paths))
	case kind != unix.S_IFDIR || ino == w.dir.Ino():
		return nil
	}
	list, err := env.List(w.env.Volume, ino)
	if err != nil {
		return w.found(nil, err)
	}
	slices.SortFunc(list, func(x, y client.DirEntry) int { return cmp.Compare(x.Name, y.Name) })
	dir := len(w.path)
	for len(list) > 0 {
		n := 1 // a directory, or the files up to the next one
		for list[0].Type != unix.S_IFDIR && n < min(len(list), batchSize) && list[n].Type != unix.S_IFDIR {
			n++
		}
		if err := w.visitEntries(ctx, ino, dir, list[:n]); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// visitEntries visits entries of a directory whose path has pathLen bytes. It reads the files
// together.
func (w *walker) visitEntries(ctx context.Context, dir format.Ino, pathLen int, list []client.DirEntry) (err error) {
	isFile := func(e client.DirEntry) bool { return e.Type == unix.S_IFREG && !w.linked[e.Ino] }
	results := make([]lightRead, len(list))
	Together(w.Table, list, func(t *Table, i int, e client.DirEntry) {
		if r := &results[i]; isFile(e) {
			r.file, r.names, r.err = t.read(e.Ino, w.detail, lightMetadata)
		}
	})
	for i, e := range list {
		w.path = append(append(w.path[:pathLen], '/'), e.Name...)
		if isFile(e) {
			err = w.found(w.complete(e.Ino, results[i], w.detail, w.paths))
		} else if e.Type == unix.S_IFDIR {
			if _, lookupErr := w.env.Volume.Lookup(dir, e.Name); lookupErr != unix.EXDEV {
				err = w.visit(ctx, e.Ino, e.Type)
			}
		}
		err = cmp.Or(err, ctx.Err())
		if err != nil {
			return err
		}
	}
	return nil
}

// found passes the file at w.path on, or reports why it cannot be read.
func (w *walker) found(f *File, err error) error {
	if err != nil {
		if !env.IsGone(err) {
			w.env.Fail(w.report, "cannot read a file", string(w.path), err)
		}
		return nil
	}
	if len(f.Links) > 1 && w.linked != nil {
		w.linked[f.Ino] = true
	}
	return w.fn(string(w.path), f)
}

// Report says that an inode cannot be read.
func (t *Table) Report(r *env.Report, ino format.Ino, err error) {
	t.env.Fail(r, "cannot read an inode: see the log of the mount", fmt.Sprint("inode ", ino), err)
}

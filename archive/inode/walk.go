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
			return cmp.Or(w.flush(ctx), err)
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
		if err := w.visit(ctx, st.Ino, st.Type()); err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

type walker struct {
	*Table
	detail Detail
	report *env.Report
	fn     func(string, *File) error
	linked map[format.Ino]bool // nil: each name counts
	path   []byte              // the path of the inode that is being visited

	// The files that are read together next, of any directories, and their paths.
	inos  []format.Ino
	paths []string
	bytes int // of these paths
}

func (w *walker) visit(ctx context.Context, ino format.Ino, kind uint32) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case kind == unix.S_IFREG && !w.linked[ino]:
		w.inos, w.paths = append(w.inos, ino), append(w.paths, string(w.path))
		w.bytes += len(w.path)
		if len(w.inos) < batchSize && w.bytes < MaxMetadata {
			return nil
		}
		return w.flush(ctx)
	case kind != unix.S_IFDIR || ino == w.dir.Ino():
		return nil
	}
	list, err := env.List(w.env.Volume, ino)
	if err != nil {
		w.fail(string(w.path), err)
		return nil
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

// flush reads the files that were found, and passes them on.
func (w *walker) flush(ctx context.Context) error {
	inos, paths := w.inos, w.paths
	w.inos, w.paths, w.bytes = nil, nil, 0
	for f, err := range w.Each(inos, w.detail) {
		i := slices.Index(inos, f.Ino) // deleted files are left out
		path := paths[i]
		inos, paths = inos[i+1:], paths[i+1:]
		if err := cmp.Or(w.found(path, f, err), ctx.Err()); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// found passes a file on, or reports why it cannot be read.
func (w *walker) found(path string, f *File, err error) error {
	switch {
	case w.linked[f.Ino]:
		return nil
	case err != nil:
		w.fail(path, err)
		return nil
	case len(f.Links) > 1 && w.linked != nil:
		w.linked[f.Ino] = true
	}
	return w.fn(path, f)
}

func (w *walker) fail(path string, err error) {
	if !env.IsGone(err) {
		w.env.Fail(w.report, "cannot read a file", path, err)
	}
}

// Report says that an inode cannot be read.
func (t *Table) Report(r *env.Report, ino format.Ino, err error) {
	t.env.Fail(r, "cannot read an inode: see the log of the mount", fmt.Sprint("inode ", ino), err)
}

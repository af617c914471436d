// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package restore makes inodes again from what destinations know: all of a lost volume, or deleted ones.
package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/queue"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
)

// Restorer makes inodes as one member.
type Restorer struct {
	env          *env.Env
	dir          *state.Dir
	worker       *queue.Worker
	destinations *destination.Set
	inodes       *inode.Table
}

// New returns the restorer of a member.
func New(e *env.Env, dir *state.Dir, w *queue.Worker, destinations *destination.Set, inodes *inode.Table) *Restorer {
	return &Restorer{e, dir, w, destinations, inodes}
}

// Rebuild makes all inodes of a catalog.
func (m *Restorer) Rebuild(ctx context.Context, c *catalog.Catalog, r *env.Report) error {
	b := &builder{Restorer: m}
	t := &tree{entries: c.Entries, holders: make(map[container.Link]format.Ino), dirs: make(map[format.Ino]string)}
	for _, e := range slices.SortedFunc(maps.Values(c.Entries), catalog.NewestFirst) {
		for _, l := range e.Links {
			t.holders[nameOf(l)] = cmp.Or(t.holders[nameOf(l)], e.Ino)
		}
	}
	restore := func(e *container.Entry) error {
		paths := t.paths(e)
		err := b.restore(c, e, paths, r)
		if err == unix.EEXIST && b.isOther(paths[0], e) { // a dump takes time, so two of its files may have one name
			if paths = paths[1:]; len(paths) == 0 || b.isOther(paths[0], e) {
				paths = []string{lostPath(e)}
			}
			err = b.restore(c, e, paths, r)
		}
		if err == unix.EEXIST { // by an earlier attempt
			m.env.Count(r, e.Size)
			err = b.finish(e, paths)
		}
		if err != nil {
			m.env.Fail(r, "cannot restore a file", paths[0], err)
		}
		if env.Ignore(err, unix.ENOSPC, unix.ENOTCONN) == nil { // all others would fail too
			return cmp.Or(err, ctx.Err())
		}
		return ctx.Err()
	}
	dirs := t.sorted(isDir)
	for _, e := range dirs {
		if err := restore(e); err != nil {
			return err
		}
	}
	err := c.Each(ctx, func(e *container.Entry) error {
		if isDir(e) {
			return nil
		}
		return restore(e)
	})
	for _, e := range dirs {
		err = env.First(err, env.Ignore(b.setTimes(t.paths(e)[0], e), unix.ENOENT))
	}
	if root := c.Entries[format.RootIno]; root != nil && err == nil {
		err = b.fill(format.RootIno, root)
	}
	return err
}

// restore makes an inode with the newest data that the catalog has.
func (b *builder) restore(c *catalog.Catalog, e *container.Entry, paths []string, r *env.Report) error {
	older, err := c.ChooseVersion(e)
	if err == nil {
		err = b.create(e, paths)
	}
	if err != nil {
		return err
	}
	if older {
		b.env.Log.Warn("a file has older contents: its last change was not copied; tell its owner", "path", paths[0])
	}
	b.env.Count(r, e.Size)
	b.env.Progress(e.Size)
	return nil
}

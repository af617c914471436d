// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
)

// Undelete brings back what was deleted at and below a path from the root, with released data, and
// tells found of each. It leaves out inodes whose name is taken. With dryRun it changes nothing.
func (m *Restorer) Undelete(ctx context.Context, top string, dryRun bool, r *env.Report, found func(path string)) error {
	return m.worker.Exclusively(func(func() error) error {
		c, err := m.loadDeleted(ctx, top, r)
		if err == nil {
			m.undelete(c, top, dryRun, r, found)
		}
		return err
	})
}

// loadDeleted reads all dumps and the objects since the oldest. It keeps directories, and the deleted inodes below top.
func (m *Restorer) loadDeleted(ctx context.Context, top string, r *env.Report) (*catalog.Catalog, error) {
	stores := make(map[string]destination.Store)
	for _, name := range m.dir.Policy().Names() {
		if s, err := m.destinations.Store(ctx, name); err != nil {
			m.env.Fail(r, "cannot search a destination", name, err)
		} else {
			stores[name] = s
		}
	}
	c, dumps, err := catalog.New(ctx, stores)
	if err != nil {
		return nil, err
	}
	dumps = slices.CompactFunc(dumps, func(x, y catalog.StoredDump) bool { return x.ID == y.ID })
	t := &tree{entries: c.Entries, dirs: make(map[format.Ino]string)}
	// Directories first: they say where a file was last.
	for _, keep := range []func(*container.Entry) bool{isDir, func(e *container.Entry) bool {
		return !isDir(e) && slices.ContainsFunc(t.paths(e), func(path string) bool { return inode.IsBelow(path, top) }) && m.isDeleted(e.Ino)
	}} {
		add := func(fsid uint64, e *container.Entry) {
			if fsid == m.env.Volume.Fsid() && keep(e) {
				c.Add(e)
			}
		}
		var since time.Time
		for _, d := range dumps {
			sum, err := catalog.ReadSummary(ctx, d.From, d.ID)
			if err == nil {
				err = catalog.ReadDump(ctx, d.From, sum, func(e *container.Entry) error { add(uint64(sum.Fsid), e); return nil })
			}
			if err != nil {
				return nil, fmt.Errorf("%w: if the dump is damaged, remove it", err)
			}
			if m.env.Since(sum.Start) >= m.dir.Policy().Maintenance.KeepDeleted.Duration {
				since = sum.Start.Add(-catalog.RecordLag)
			}
		}
		c.ReadIndexes(ctx, m.env, since, r, add)
	}
	return c, ctx.Err()
}

func (m *Restorer) isDeleted(ino format.Ino) bool {
	st, err := m.env.Volume.Stat(ino)
	return err == unix.ESTALE || err == nil && st.Nlink == 0
}

func (m *Restorer) undelete(c *catalog.Catalog, top string, dryRun bool, r *env.Report, found func(string)) {
	b, t := &builder{Restorer: m}, &tree{entries: c.Entries, dirs: make(map[format.Ino]string)}
	inside := func(e *container.Entry) []string {
		return slices.DeleteFunc(t.paths(e), func(path string) bool { return !inode.IsBelow(path, top) })
	}
	list := t.sorted(func(e *container.Entry) bool { return len(inside(e)) > 0 && m.isDeleted(e.Ino) })
	if len(list) > 0 {
		above := t.sorted(func(e *container.Entry) bool { return isDir(e) && inode.IsBelow(filepath.Dir(top), t.paths(e)[0]) })
		list = append(above, list...)
	}
	made := make(map[string]*container.Entry)
	for _, e := range list {
		paths := t.paths(e)
		if !isDir(e) {
			paths = inside(e)
		}
		path := filepath.Join(m.env.Volume.Dir(), paths[0])
		if _, err := inode.Resolve(m.env.Volume, paths[0]); err == nil || made[paths[0]] != nil {
			continue
		}
		if dryRun {
			m.env.Count(r, e.Size)
		} else if err := b.restore(c, e, paths, r); err != nil {
			m.env.Fail(r, "cannot undelete a file", path, err)
			continue
		}
		made[paths[0]] = e
		found(path)
	}
	for path, e := range made {
		if isDir(e) && !dryRun {
			_ = b.setTimes(path, e) // a user may have removed it already
		}
	}
}

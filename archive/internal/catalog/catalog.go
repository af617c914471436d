// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package catalog reads what destinations know of a volume: its dumps, and the indexes of its objects.
package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// RecordLag is how long before the start of a dump an object may have been stored whose copies the dump lacks. It also covers
// a store whose clock is behind.
const RecordLag = 24 * time.Hour

// Catalog is what destinations know of a volume: a dump, and the indexes of the objects since. Directories and the
// entries of these objects are in memory; the rest of the dump is read when it is needed.
type Catalog struct {
	stores  map[string]destination.Store
	Objects map[destination.Place]objects.Info
	Entries map[format.Ino]*container.Entry
	Dump    *Summary          // nil: there is none
	from    destination.Store // has it
}

// StoredDump is a dump and a store that has it.
type StoredDump struct {
	ID   string
	From destination.Store
}

// New lists the objects, and the dumps from the newest on.
func New(ctx context.Context, stores map[string]destination.Store) (_ *Catalog, dumps []StoredDump, _ error) {
	c := &Catalog{stores: stores, Objects: make(map[destination.Place]objects.Info), Entries: make(map[format.Ino]*container.Entry)}
	for name, s := range stores {
		ids, err := Dumps(ctx, s)
		list, listErr := s.List(ctx, destination.ObjectsPrefix)
		if err = env.First(err, listErr); err != nil {
			return nil, nil, err
		}
		for _, o := range list {
			c.Objects[destination.Place{Destination: name, Object: destination.ObjectID(o.Key)}] = o
		}
		for _, id := range ids {
			dumps = append(dumps, StoredDump{id, s})
		}
	}
	slices.SortFunc(dumps, func(x, y StoredDump) int { return cmp.Compare(y.ID, x.ID) })
	return c, dumps, nil
}

// Load finds the last state of a volume. It passes over dumps that are damaged.
func Load(ctx context.Context, e *env.Env, stores map[string]destination.Store, fsid uint64, r *env.Report) (*Catalog, error) {
	c, dumps, err := New(ctx, stores)
	if err != nil {
		return nil, err
	}
	var since time.Time
	for _, d := range dumps {
		sum, err := ReadSummary(ctx, d.From, d.ID)
		if err == nil && (uint64(sum.Fsid) != fsid || sum.Missing > 0) {
			continue
		}
		if err == nil {
			err = ReadDump(ctx, d.From, sum, func(*container.Entry) error { return nil })
		}
		if err == nil {
			c.Dump, c.from, since = sum, d.From, sum.Start.Add(-RecordLag)
			break
		}
		e.Log.Warn("cannot read a dump: using another one, or the objects; check the destination, and run 'scoutfs archive dump'", "dump", d.ID, "err", err)
	}
	c.ReadIndexes(ctx, e, since, r, func(of uint64, e *container.Entry) {
		if of == fsid {
			c.Add(e)
		}
	})
	if c.Dump == nil {
		return c, ctx.Err()
	}
	err = ReadDump(ctx, c.from, c.Dump, func(e *container.Entry) error {
		if e.Type() == unix.S_IFDIR || c.Entries[e.Ino] != nil {
			c.Add(e)
		}
		return nil
	})
	// What was last seen before the dump began, and is not in it, was deleted.
	maps.DeleteFunc(c.Entries, func(_ format.Ino, e *container.Entry) bool { return e.Seq < c.Dump.Seq })
	return c, err
}

// ReadIndexes calls fn for the entries of the objects that were stored since a time.
func (c *Catalog) ReadIndexes(ctx context.Context, e *env.Env, since time.Time, r *env.Report, fn func(fsid uint64, e *container.Entry)) {
	var mu sync.Mutex
	env.Parallel(slices.Collect(maps.Keys(c.Objects)), func(_ int, at destination.Place) {
		o := c.Objects[at]
		if o.Modified.Before(since) || ctx.Err() != nil {
			return
		}
		err := c.stores[at.Destination].ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			mu.Lock()
			defer mu.Unlock()
			fn(fsid, e)
			return nil
		})
		if env.Ignore(err, unix.ENOENT) != nil {
			e.Fail(r, "cannot read the index of an object: files that only it has are left out", at.Destination+": "+o.Key, err)
		}
	})
}

// NewestFirst orders entries of one volume.
func NewestFirst(x, y *container.Entry) int {
	return cmp.Or(cmp.Compare(y.Seq, x.Seq), cmp.Compare(y.Seen, x.Seen))
}

// Add keeps the newest entry of an inode, with the copies of all.
func (c *Catalog) Add(e *container.Entry) {
	if old := c.Entries[e.Ino]; old != nil {
		if NewestFirst(old, e) < 0 {
			e, old = old, e
		}
		for _, x := range old.Copies {
			if !slices.ContainsFunc(e.Copies, func(y container.Copy) bool { return destination.PlaceOf(&x) == destination.PlaceOf(&y) }) {
				e.Copies = append(e.Copies, x)
			}
		}
	}
	c.Entries[e.Ino] = e
}

// Each calls fn for all inodes: those in memory from the newest on, then the rest of the dump.
func (c *Catalog) Each(ctx context.Context, fn func(*container.Entry) error) error {
	for _, e := range slices.SortedFunc(maps.Values(c.Entries), NewestFirst) {
		if err := env.First(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
	if c.Dump == nil {
		return nil
	}
	return ReadDump(ctx, c.from, c.Dump, func(e *container.Entry) error {
		if c.Entries[e.Ino] != nil {
			return nil
		}
		return fn(e)
	})
}

// ErrNotArchived says that a file cannot be restored.
var ErrNotArchived = fmt.Errorf("these destinations have no copy of its data: %w", unix.ENODATA)

// ChooseVersion makes e the newest version that the stores have, and reports whether that is older than the last known one.
// Copies in other destinations stay: these may come back.
func (c *Catalog) ChooseVersion(e *container.Entry) (older bool, _ error) {
	if !e.HasData() {
		e.Copies = nil
		return false, nil
	}
	var best container.Copy
	for _, x := range e.Copies {
		if _, ok := c.Objects[destination.PlaceOf(&x)]; ok && x.Version > best.Version {
			best = x
		}
	}
	if best.Version == 0 {
		return false, ErrNotArchived
	}
	if older = best.Version < e.Version; best.Version != e.Version {
		e.Version, e.Size = best.Version, best.Size
	}
	e.Copies = slices.DeleteFunc(e.Copies, func(x container.Copy) bool {
		_, there := c.Objects[destination.PlaceOf(&x)]
		return x.Version != e.Version || !there && c.stores[x.Destination] != (destination.Store{})
	})
	return older, nil
}

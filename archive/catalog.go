// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// recordLag is how long before the start of a dump an object may have been stored whose copies the dump lacks. It also covers
// a store whose clock is behind.
const recordLag = 24 * time.Hour

// catalog is what destinations know of a volume: a dump, and the indexes of the objects since. Directories and the
// entries of these objects are in memory; the rest of the dump is read when it is needed.
type catalog struct {
	stores  map[string]store
	objects map[place]objects.Info
	entries map[format.Ino]*container.Entry
	dump    *summary // nil: there is none
	from    store    // has it
}

// storedDump is a dump and a store that has it.
type storedDump struct {
	id   string
	from store
}

// newCatalog lists the objects, and the dumps from the newest on.
func newCatalog(ctx context.Context, stores map[string]store) (_ *catalog, dumps []storedDump, _ error) {
	c := &catalog{stores: stores, objects: make(map[place]objects.Info), entries: make(map[format.Ino]*container.Entry)}
	for name, s := range stores {
		ids, err := s.dumps(ctx)
		list, listErr := s.list(ctx, objectsPrefix)
		if err = cmp.Or(err, listErr); err != nil {
			return nil, nil, err
		}
		for _, o := range list {
			c.objects[place{name, objectID(o.Key)}] = o
		}
		for _, id := range ids {
			dumps = append(dumps, storedDump{id, s})
		}
	}
	slices.SortFunc(dumps, func(x, y storedDump) int { return cmp.Compare(y.id, x.id) })
	return c, dumps, nil
}

// loadCatalog finds the last state of a volume. It passes over dumps that are damaged.
func (a *Archive) loadCatalog(ctx context.Context, stores map[string]store, fsid uint64, r *Report) (*catalog, error) {
	c, dumps, err := newCatalog(ctx, stores)
	if err != nil {
		return nil, err
	}
	var since time.Time
	for _, d := range dumps {
		sum, err := d.from.summary(ctx, d.id)
		if err == nil && (uint64(sum.Fsid) != fsid || sum.Missing > 0) {
			continue
		}
		if err == nil {
			err = d.from.readDump(ctx, sum, func(*container.Entry) error { return nil })
		}
		if err == nil {
			c.dump, c.from, since = sum, d.from, sum.Start.Add(-recordLag)
			break
		}
		a.o.Log.Warn("cannot read a dump: using another one, or the objects; check the destination, and run 'scoutfs archive dump'", "dump", d.id, "err", err)
	}
	a.readIndexes(ctx, c, since, r, func(of uint64, e *container.Entry) {
		if of == fsid {
			c.add(e)
		}
	})
	if c.dump == nil {
		return c, ctx.Err()
	}
	err = c.from.readDump(ctx, c.dump, func(e *container.Entry) error {
		if e.Type() == unix.S_IFDIR || c.entries[e.Ino] != nil {
			c.add(e)
		}
		return nil
	})
	// What was last seen before the dump began, and is not in it, was deleted.
	maps.DeleteFunc(c.entries, func(_ format.Ino, e *container.Entry) bool { return e.Seq < c.dump.Seq })
	return c, err
}

// readIndexes calls fn for the entries of the objects that were stored since a time.
func (a *Archive) readIndexes(ctx context.Context, c *catalog, since time.Time, r *Report, fn func(fsid uint64, e *container.Entry)) {
	var mu sync.Mutex
	parallel(slices.Collect(maps.Keys(c.objects)), func(_ int, at place) {
		o := c.objects[at]
		if o.Modified.Before(since) || ctx.Err() != nil {
			return
		}
		err := c.stores[at.destination].readIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			mu.Lock()
			defer mu.Unlock()
			fn(fsid, e)
			return nil
		})
		if ignore(err, unix.ENOENT) != nil {
			a.fail(r, "cannot read the index of an object: files that only it has are left out", at.destination+": "+o.Key, err)
		}
	})
}

// newestFirst orders entries of one volume.
func newestFirst(x, y *container.Entry) int {
	return cmp.Or(cmp.Compare(y.Seq, x.Seq), cmp.Compare(y.Seen, x.Seen))
}

// add keeps the newest entry of an inode, with the copies of all.
func (c *catalog) add(e *container.Entry) {
	if old := c.entries[e.Ino]; old != nil {
		if newestFirst(old, e) < 0 {
			e, old = old, e
		}
		for _, x := range old.Copies {
			if !slices.ContainsFunc(e.Copies, func(y container.Copy) bool { return placeOf(&x) == placeOf(&y) }) {
				e.Copies = append(e.Copies, x)
			}
		}
	}
	c.entries[e.Ino] = e
}

// each calls fn for all inodes: those in memory from the newest on, then the rest of the dump.
func (c *catalog) each(ctx context.Context, fn func(*container.Entry) error) error {
	for _, e := range slices.SortedFunc(maps.Values(c.entries), newestFirst) {
		if err := cmp.Or(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
	if c.dump == nil {
		return nil
	}
	return c.from.readDump(ctx, c.dump, func(e *container.Entry) error {
		if c.entries[e.Ino] != nil {
			return nil
		}
		return fn(e)
	})
}

var errNotArchived = fmt.Errorf("these destinations have no copy of its data: %w", unix.ENODATA)

// chooseVersion makes e the newest version that the stores have, and reports whether that is older than the last known one.
// Copies in other destinations stay: these may come back.
func (c *catalog) chooseVersion(e *container.Entry) (older bool, _ error) {
	if !e.HasData() {
		e.Copies = nil
		return false, nil
	}
	var best container.Copy
	for _, x := range e.Copies {
		if _, ok := c.objects[placeOf(&x)]; ok && x.Version > best.Version {
			best = x
		}
	}
	if best.Version == 0 {
		return false, errNotArchived
	}
	if older = best.Version < e.Version; best.Version != e.Version {
		e.Version, e.Size = best.Version, best.Size
	}
	e.Copies = slices.DeleteFunc(e.Copies, func(x container.Copy) bool {
		_, there := c.objects[placeOf(&x)]
		return x.Version != e.Version || !there && c.stores[x.Destination].Store != nil
	})
	return older, nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package catalog reads what destinations know of a volume: its dumps, and the indexes of its
// objects.
package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// Entries has the newest entry of each inode, with the copies of all its entries.
type Entries map[format.Ino]*container.Entry

// NewestFirst orders entries of one volume. The time of day decides only where nothing else can.
func NewestFirst(x, y *container.Entry) int {
	order := cmp.Compare(y.Seq, x.Seq)
	if order == 0 && x.Ino == y.Ino {
		order = cmp.Compare(y.Version, x.Version)
	}
	return cmp.Or(order, cmp.Compare(y.Seen, x.Seen), cmp.Compare(y.Ino, x.Ino))
}

// Sorted returns the entries from the newest on.
func (m Entries) Sorted() []*container.Entry { return slices.SortedFunc(maps.Values(m), NewestFirst) }

func (m Entries) add(e *container.Entry) {
	old := m[e.Ino]
	if old == nil {
		m[e.Ino] = e
		return
	}
	if NewestFirst(old, e) < 0 {
		e, old = old, e
	}
	m[e.Ino] = e
	for _, x := range old.Copies {
		i := slices.IndexFunc(e.Copies, func(y container.Copy) bool {
			return destination.PlaceOf(&x) == destination.PlaceOf(&y)
		})
		if i < 0 {
			e.Copies = append(e.Copies, x)
		} else {
			e.Copies[i].Mtime = cmp.Or(e.Copies[i].Mtime, x.Mtime)
		}
	}
}

// Catalog is the last state of a volume: a dump, and the indexes of the objects that it does not
// cover.
type Catalog struct {
	*Source
	// Entries has all directories, and the files of which the dump does not say all. The rest of
	// the dump is read when it is needed.
	Entries Entries
	Dump    *Summary // nil if there is none
	base    int      // the number of the dump, or -1
}

// Load finds the last state of a volume. It passes over dumps that are damaged.
func Load(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, fsid uint64, r *env.Report,
) (*Catalog, error) {
	c := &Catalog{Source: NewSource(e, fsid, r), Entries: make(Entries)}
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		if err := c.AddStore(ctx, name, stores[name]); err != nil {
			return nil, err
		}
	}
	// The pass that checks a dump also finds which of the inodes that it may lack are there after
	// all.
	var present map[format.Ino]bool
	for c.base = len(c.dumps) - 1; c.base >= 0; c.base-- {
		d := c.dumps[c.base]
		present = make(map[format.Ino]bool)
		if _, ok := c.collect(ctx, d, func(e *container.Entry) bool {
			if d.MayLack(e.Ino) {
				present[e.Ino] = true
			}
			return false
		}); ok {
			c.Dump = d.Summary
			break
		}
	}
	c.readIndexes(ctx, c.objectsOf(c.base+1, uncovered), c.Entries.add)
	if c.Dump == nil {
		if c.hasDamage && c.hasForeign { // only a dump says which files a restored volume has inherited
			e.Fail(r, "no dump can be read: the files in the objects of an earlier volume are left out",
				destination.DumpsPrefix, container.ErrDamaged)
		}
		return c, ctx.Err()
	}
	used := c.addUnreadable(ctx, present)
	err := c.eachOfDump(ctx, func(e *container.Entry) error {
		if e.Type() == unix.S_IFDIR || c.Entries[e.Ino] != nil {
			c.Entries.add(e)
		}
		return nil
	})
	// What was last seen before a dump began that would have found it, was deleted.
	maps.DeleteFunc(c.Entries, func(ino format.Ino, e *container.Entry) bool {
		return slices.ContainsFunc(used, func(d *dump) bool { return e.Seq < d.Seq && !d.mayLack(ino) })
	})
	return c, env.First(ctx.Err(), err)
}

// addUnreadable takes the inodes that the dump could not read from older dumps and objects. It
// returns the dumps that it has used, with that of the catalog.
func (c *Catalog) addUnreadable(ctx context.Context, present map[format.Ino]bool) (used []*dump) {
	used = []*dump{c.dumps[c.base]}
	if used[0].isPartial() {
		c.env.Log.Warn("the newest dump could not read some inodes: they come from older dumps and from objects",
			"dump", c.Dump.ID)
	}
	isWanted := func(e *container.Entry) bool {
		return !present[e.Ino] && !slices.ContainsFunc(used, func(d *dump) bool { return !d.mayLack(e.Ino) })
	}
	for i := c.base; i >= 0 && used[len(used)-1].isPartial(); i-- {
		c.readIndexes(ctx, c.objectsOf(i, i), func(e *container.Entry) {
			if isWanted(e) {
				c.Entries.add(e)
			}
		})
		if i == 0 {
			break
		}
		if list, ok := c.collect(ctx, c.dumps[i-1], isWanted); ok {
			used = append(used, c.dumps[i-1])
			for _, e := range list {
				c.Entries.add(e)
			}
		}
	}
	return used
}

func (c *Catalog) eachOfDump(ctx context.Context, fn func(*container.Entry) error) error {
	d := c.dumps[c.base]
	if len(d.from) == 0 {
		return container.ErrDamaged
	}
	return readDump(ctx, d.from[0], d.Summary, func(e *container.Entry, err error) error {
		if err != nil { // Load has reported it
			return nil
		}
		return fn(withMtimes(e))
	})
}

// Each calls fn for all inodes: those in memory from the newest on, then the rest of the dump.
func (c *Catalog) Each(ctx context.Context, fn func(*container.Entry) error) error {
	for _, e := range c.Entries.Sorted() {
		if err := env.First(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
	if c.Dump == nil {
		return nil
	}
	return c.eachOfDump(ctx, func(e *container.Entry) error {
		if c.Entries[e.Ino] != nil {
			return nil
		}
		return fn(e)
	})
}

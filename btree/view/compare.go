// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"bytes"
	"context"
	"slices"

	"scoutfs/format"
)

// maxRelinked limits the names in one [Relink].
const maxRelinked = 1024

// Relink says how the names of an inode differ between two views.
type Relink struct {
	Ino     format.Ino
	Removed []Name // the names that only the older view has
	Added   []Name // the names that only the newer view has
}

// Compare calls fn for each inode whose names differ between two views of a volume, in ascending
// order. An inode with very many such names gets several calls. The rename of a directory changes
// the names of no other inode.
//
// It reads only blocks that the views do not share, and those that decide about a key in them. If
// it fails, the calls so far were right, but more were due. The error is like that of [Cursor.Err].
func Compare(ctx context.Context, older, newer *View, fn func(*Relink) error) error {
	d := newDiffer(older, newer)
	defer d.close()
	c := comparison{older: older.Cursor(), newer: newer.Cursor(), fn: fn}
	defer c.older.Close()
	defer c.newer.Close()
	for {
		key, ok, err := d.next(ctx)
		if err != nil {
			return err
		}
		if !ok {
			return c.deliver()
		}
		if err := c.add(&key); err != nil {
			return err
		}
	}
}

// comparison collects the backrefs that differ, one inode at a time.
type comparison struct {
	older, newer *Cursor
	fn           func(*Relink) error
	Relink
	split bool // the inode needs several calls
}

func (c *comparison) err() error {
	if c.older.err != nil {
		return c.older.err
	}
	return c.newer.err
}

func (c *comparison) add(key *format.Key) error {
	if ino := format.Ino(key.First); ino != c.Ino || len(c.Removed)+len(c.Added) >= maxRelinked {
		c.split = c.split || ino == c.Ino
		if err := c.deliver(); err != nil {
			return err
		}
		c.split, c.Ino = ino == c.Ino, ino
	}
	c.Removed, c.Added = c.older.appendName(c.Removed, key), c.newer.appendName(c.Added, key)
	return c.err()
}

// appendName appends the name that a backref has, if it exists.
func (c *Cursor) appendName(list []Name, key *format.Key) []Name {
	in := Inode{Ino: format.Ino(key.First), c: c}
	for it := range c.Items(*key, *key) {
		if n, ok := in.name(format.Ino(key.Second), it); ok {
			n.Name = bytes.Clone(n.Name)
			list = append(list, n)
		}
	}
	return list
}

// deliver passes on the collected names, without those that both views have. Such a name has
// another key if it was removed and made again.
func (c *comparison) deliver() error {
	r := c.Relink
	c.Removed, c.Added = nil, nil
	if c.split {
		r.Removed, r.Added = slices.DeleteFunc(r.Removed, c.newer.has), slices.DeleteFunc(r.Added, c.older.has)
	} else if len(r.Removed) > 0 && len(r.Added) > 0 {
		r.Removed, r.Added = without(r.Removed, r.Added), without(r.Added, r.Removed)
	}
	if err := c.err(); err != nil || len(r.Removed)+len(r.Added) == 0 {
		return err
	}
	return c.fn(&r)
}

// has reports whether a name leads to the same inode in the cursor's view.
func (c *Cursor) has(n Name) bool {
	dir := Inode{Ino: n.Dir, c: c}
	return dir.Lookup(string(n.Name)) == n.Ino
}

func without(names, others []Name) []Name {
	return slices.DeleteFunc(slices.Clone(names), func(n Name) bool {
		return slices.ContainsFunc(others, func(o Name) bool { return o.Dir == n.Dir && bytes.Equal(o.Name, n.Name) })
	})
}

// Stable returns the greatest sequence number up to which the view has all transactions that will
// ever be committed.
func (v *View) Stable() (uint64, error) {
	mounted := map[format.Rid]bool{}
	bad := v.eachItem(v.super.MountedClients, func(it *Item) bool {
		mounted[format.Rid(it.Key.First)] = true
		return true
	})
	stable := v.super.Seq
	if bad == nil {
		bad = v.eachItem(v.super.LogsRoot, func(it *Item) bool {
			log, ok := format.Load[format.LogTrees](it.Value)
			if mounted[log.Rid] && log.GetTransSeq > log.CommitTransSeq {
				stable = min(stable, log.GetTransSeq-1)
			}
			return ok
		})
	}
	if bad == nil {
		return stable, nil
	}
	now, err := v.Newest()
	if err != nil {
		return 0, err
	}
	if now.super.MountedClients == v.super.MountedClients && now.super.LogsRoot == v.super.LogsRoot {
		return 0, bad.damage(v.meta, everything)
	}
	return 0, bad.stale()
}

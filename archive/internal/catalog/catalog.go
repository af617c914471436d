// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package catalog reads what destinations know of a volume: its dumps, and the indexes of its
// objects.
package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/internal/base/spill"
)

// Catalog is one state of a volume: a dump, and the indexes of the objects that it does not cover.
type Catalog struct {
	*Timeline
	// Entries has all directories, and the files of which the dump does not say all. The rest of
	// the dump is read when it is needed.
	Entries *Entries
	Dump    *Summary // nil if there is none
	base    int      // the number of the dump, or -1

	HasLostSummary bool // the summary of the newest dump is lost
}

// Scope says what [Load] finds. The zero value is all of the last state.
type Scope struct {
	At        time.Time // the state at this time
	OnlyFiles bool      // Entries may lack directories
	TempDir   string    // instead of that of the process
}

// Load finds a state of a volume. It passes over dumps that are damaged. The caller must close the
// catalog.
func Load(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, fsid uint64, scope Scope, r *env.Report,
) (*Catalog, error) {
	return LoadBranch(ctx, e, stores, Branch{generations: []uint64{fsid}}, scope, r)
}

// LoadBranch is [Load] for one branch of the history.
func LoadBranch(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, b Branch, scope Scope, r *env.Report,
) (*Catalog, error) {
	o := e.Spill
	o.Dir = cmp.Or(scope.TempDir, o.Dir)
	c := &Catalog{Timeline: newTimeline(e, spill.New(o), b, r)}
	if err := env.First(c.load(ctx, stores, scope), ctx.Err(), c.Err()); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Catalog) load(ctx context.Context, stores map[string]destination.Store, scope Scope) error {
	c.Entries = c.NewSet()
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		if err := c.AddStore(ctx, name, stores[name]); err != nil {
			return err
		}
	}
	for len(c.dumps) > 0 && !c.readLists(ctx, c.dumps[len(c.dumps)-1]) {
		c.dumps = c.dumps[:len(c.dumps)-1]
	}
	if c.failure != nil {
		return c.failure
	}
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		c.addLostSummaries(ctx, name)
	}
	if !scope.At.IsZero() {
		if err := c.endAt(ctx, scope.At); err != nil {
			return err
		}
	}
	add := func(e *container.Entry) {
		if !scope.OnlyFiles || e.Type() != unix.S_IFDIR {
			c.Entries.Add(e)
		}
	}
	present, err := c.findBase(ctx)
	if err != nil {
		return err
	}
	c.readIndexes(ctx, c.neededOf(ctx, c.base+1, uncovered), add)
	if c.Dump == nil {
		if c.hasDamage && c.hasForeign { // only a dump says which files a restored volume has inherited
			c.env.Fail(c.report, "no dump can be read: the files in the objects of an earlier volume are left out",
				destination.DumpsPrefix, container.ErrDamaged)
		}
		return nil
	}
	c.Entries.whole = c.addUnreadable(ctx, present, add)
	wants := func(h *head) bool { return isDirectory(h) || c.Entries.has(h.ino) }
	return c.eachOfDump(ctx, wants, func(e *container.Entry) error {
		if e.Type() == unix.S_IFDIR || c.Entries.has(e.Ino) {
			add(e)
		}
		return c.Err()
	})
}

// findBase chooses the newest dump that is whole and has no late entries. It returns those of the
// inodes that the dump may lack which are there after all.
func (c *Catalog) findBase(ctx context.Context) (present Inodes, _ error) {
	for c.base = len(c.dumps) - 1; c.base >= 0; c.base-- {
		d, last := c.dumps[c.base], int64(0)
		present = c.NewInodes()
		ok := c.readLists(ctx, d) && c.collect(ctx, d, func(e *container.Entry) bool {
			if last = max(last, e.Seen); d.MayLack(e.Ino) {
				present.Add(e.Ino)
			}
			return false
		}, nil)
		if ok && !c.IsLate(&container.Entry{Seen: last}) {
			c.Dump = d.Summary
			break
		}
		present.keys.Clear()
		if ok && c.base == 0 && d.HasEarlier {
			return present, tooEarly(time.Unix(0, last))
		}
	}
	return present, nil
}

// neededOf is [Timeline.objectsOf] without the objects that say nothing about the time of the
// catalog.
func (c *Catalog) neededOf(ctx context.Context, first, last int) places {
	return env.Filter(c.objectsOf(ctx, first, last), func(at destination.Place) bool { return !c.isNeedless(at, true) })
}

// addUnreadable takes the inodes that the dump could not read from older dumps and objects. It
// returns the dumps that it has used, with that of the catalog.
func (c *Catalog) addUnreadable(ctx context.Context, present Inodes, add func(*container.Entry)) (used []*dump) {
	used = []*dump{c.dumps[c.base]}
	if used[0].isPartial() {
		c.env.Log.Warn("the newest dump could not read some inodes: they come from older dumps and from objects",
			"dump", c.Dump.ID)
	}
	isWanted := func(e *container.Entry) bool {
		return !slices.ContainsFunc(used, func(d *dump) bool { return !d.mayLack(e.Ino) }) && !present.Has(e.Ino)
	}
	for i := c.base; i >= 0 && used[len(used)-1].isPartial(); i-- {
		c.readIndexes(ctx, c.objectsOf(ctx, i, i), func(e *container.Entry) {
			if isWanted(e) {
				add(e)
			}
		})
		if i > 0 && c.collect(ctx, c.dumps[i-1], isWanted, add) {
			used = append(used, c.dumps[i-1])
		}
	}
	return used
}

// IsEmpty reports whether the catalog has neither a dump nor an entry.
func (c *Catalog) IsEmpty() bool {
	for range c.Entries.All() {
		return false
	}
	return c.Dump == nil
}

func isDirectory(h *head) bool { return h.mode&unix.S_IFMT == unix.S_IFDIR }

// eachOfDump is [readWanted] for the dump of the catalog.
func (c *Catalog) eachOfDump(ctx context.Context, wants func(*head) bool, fn func(*container.Entry) error) error {
	d := c.dumps[c.base]
	if len(d.from) == 0 {
		return container.ErrDamaged
	}
	return readWanted(ctx, d.from[0], d.Summary, wants, func(e *container.Entry, err error) error {
		if err != nil { // Load has reported it
			return nil
		}
		return fn(withMtimes(e))
	})
}

// EachFile calls fn for all inodes other than directories: those of Entries from the newest on,
// then the rest of the dump.
func (c *Catalog) EachFile(ctx context.Context, fn func(*container.Entry) error) error {
	isFile := func(e *container.Entry) bool { return e.Type() != unix.S_IFDIR }
	for e := range c.Entries.Sorted(isFile) {
		if err := env.First(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
	if c.Dump == nil || c.Err() != nil {
		return c.Err()
	}
	return c.eachOfDump(ctx, func(h *head) bool { return !isDirectory(h) }, func(e *container.Entry) error {
		if !isFile(e) || c.Entries.Get(e.Ino) != nil || c.Err() != nil {
			return c.Err()
		}
		return fn(e)
	})
}

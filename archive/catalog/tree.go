// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// Tree is one state of a volume: a dump, and the indexes of the objects that it does not cover. It
// alone decides what had which name, by the rules in names.go. A tree from [Load] gives all its
// files in one stream. A tree from [Timeline.Browse] fetches only what a question needs.
type Tree struct {
	*Timeline
	browser *browser // nil for a tree from Load

	// Entries has all directories of a tree from Load, and the files of which the dump does not say
	// all. The rest of the dump is read when it is needed.
	Entries *Entries
	holders holders // which inode of Entries holds each name
	// OnlyInDump counts the files that Entries leaves out.
	OnlyInDump int64

	Dump *Summary // nil if there is none
	base int      // the number of the dump, or -1

	HasLostSummary bool // the summary of the newest dump is lost
}

// Scope says what [Load] finds. The zero value is all of the last state.
type Scope struct {
	At        time.Time // the state at this time
	OnlyFiles bool      // only [Tree.EachFile] is used
	TempDir   string    // instead of that of the process
}

// Load finds a state of a volume. It passes over dumps that are damaged. The caller must close the
// tree.
func Load(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, fsid uint64, scope Scope, r *env.Report,
) (*Tree, error) {
	return LoadBranch(ctx, e, stores, Branch{generations: []uint64{fsid}}, scope, r)
}

// LoadBranch is [Load] for one branch of the history.
func LoadBranch(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, b Branch, scope Scope, r *env.Report,
) (*Tree, error) {
	o := e.Spill
	o.Dir = cmp.Or(scope.TempDir, o.Dir)
	t := &Tree{Timeline: newTimeline(e, spill.New(o), b, r)}
	parents := t.newParents()
	err := t.load(ctx, stores, scope, parents)
	if err == nil && !scope.OnlyFiles {
		t.holders = t.newHolders(t.Entries.All(), parents.add)
		t.adopt(ctx, parents)
	}
	if err := cmp.Or(err, ctx.Err(), t.Err()); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (t *Tree) load(ctx context.Context, stores map[string]destination.Store, scope Scope, parents *parents) error {
	t.Entries = t.NewSet()
	if err := t.addStores(ctx, stores); err != nil {
		return err
	}
	if !scope.At.IsZero() {
		if err := t.endAt(ctx, scope.At); err != nil {
			return err
		}
	}
	add := func(e *container.Entry) {
		if !scope.OnlyFiles || !isDir(e) {
			t.Entries.Add(e)
		}
	}
	present, err := t.findBase(ctx)
	if err != nil {
		return err
	}
	t.readIndexes(ctx, t.neededOf(ctx, t.base+1, uncovered), add)
	if t.Dump == nil {
		if t.hasDamage && t.hasForeign { // only a dump says which files a restored volume has inherited
			t.env.Fail(t.report, "no dump can be read: the files in the objects of an earlier volume are left out",
				destination.DumpsPrefix, container.ErrDamaged)
		}
		return nil
	}
	t.Entries.whole = t.addUnreadable(ctx, present, add)
	wants := func(h *head) bool {
		if h.isDir() || t.Entries.has(h.ino) {
			return true
		}
		for _, l := range h.links {
			parents.addLink(l)
		}
		t.OnlyInDump++
		return false
	}
	return t.eachOfDump(ctx, wants, func(e *container.Entry) error {
		if isDir(e) || t.Entries.has(e.Ino) {
			add(e)
		} else {
			parents.add(e)
			t.OnlyInDump++
		}
		return t.Err()
	})
}

func (t *Tree) addStores(ctx context.Context, stores map[string]destination.Store) error {
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		if err := t.AddStore(ctx, name, stores[name]); err != nil {
			return err
		}
	}
	for len(t.dumps) > 0 && !t.readLists(ctx, t.dumps[len(t.dumps)-1]) {
		t.dumps = t.dumps[:len(t.dumps)-1]
	}
	if t.failure != nil {
		return t.failure
	}
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		t.addLostSummaries(ctx, name)
	}
	return nil
}

// findBase chooses the newest dump that is whole and has no late entries. It returns those of the
// inodes that the dump may lack which are there after all.
func (t *Tree) findBase(ctx context.Context) (present Inodes, _ error) {
	for t.base = len(t.dumps) - 1; t.base >= 0; t.base-- {
		d, last := t.dumps[t.base], int64(0)
		present = t.NewInodes()
		ok := t.readLists(ctx, d) && t.collect(ctx, d, func(e *container.Entry) bool {
			if last = max(last, e.Seen); d.MayLack(e.Ino) {
				present.Add(e.Ino)
			}
			return false
		}, nil)
		if ok && !t.IsLate(&container.Entry{Seen: last}) {
			t.Dump = d.Summary
			break
		}
		present.keys.Clear()
		if ok && t.base == 0 && d.HasEarlier {
			return present, tooEarly(time.Unix(0, last))
		}
	}
	return present, nil
}

// neededOf is [Timeline.objectsOf] without the objects that say nothing about the time of the
// tree.
func (t *Tree) neededOf(ctx context.Context, first, last int) places {
	return env.Filter(t.objectsOf(ctx, first, last), func(at destination.Place) bool { return !t.isNeedless(at) })
}

// addUnreadable takes the inodes that the dump could not read from older dumps and objects. It
// returns the dumps that it has used, with that of the tree.
func (t *Tree) addUnreadable(ctx context.Context, present Inodes, add func(*container.Entry)) (used []*dump) {
	used = []*dump{t.dumps[t.base]}
	if used[0].isPartial() {
		t.env.Log.Warn("the newest dump could not read some inodes: they come from older dumps and from objects",
			"dump", t.Dump.ID)
	}
	isWanted := func(e *container.Entry) bool {
		return !slices.ContainsFunc(used, func(d *dump) bool { return !d.mayLack(e.Ino) }) && !present.Has(e.Ino)
	}
	for i := t.base; i >= 0 && used[len(used)-1].isPartial(); i-- {
		t.readIndexes(ctx, t.objectsOf(ctx, i, i), func(e *container.Entry) {
			if isWanted(e) {
				add(e)
			}
		})
		if i > 0 && t.collect(ctx, t.dumps[i-1], isWanted, add) {
			used = append(used, t.dumps[i-1])
		}
	}
	return used
}

// IsEmpty reports whether the tree has neither a dump nor an entry.
func (t *Tree) IsEmpty() bool { return t.Dump == nil && env.IsEmpty(t.Entries.All()) }

// eachOfDump is [readDump] for the dump of the tree.
func (t *Tree) eachOfDump(ctx context.Context, wants func(*head) bool, fn func(*container.Entry) error) error {
	d := t.dumps[t.base]
	if len(d.from) == 0 {
		return container.ErrDamaged
	}
	return readDump(ctx, d.from[0], d.Summary, wants, func(e *container.Entry, err error) error {
		if err != nil { // Load has reported it
			return nil
		}
		return fn(withMtimes(e))
	})
}

// EachFile calls fn for all inodes other than directories: those of Entries from the newest on,
// then the rest of the dump.
func (t *Tree) EachFile(ctx context.Context, fn func(*container.Entry) error) error {
	isFile := func(e *container.Entry) bool { return !isDir(e) }
	for e := range t.Entries.Sorted(isFile) {
		if err := cmp.Or(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
	if t.Dump == nil || t.Err() != nil {
		return t.Err()
	}
	return t.eachOfDump(ctx, func(h *head) bool { return !h.isDir() }, func(e *container.Entry) error {
		if !isFile(e) || t.Entries.Get(e.Ino) != nil || t.Err() != nil {
			return t.Err()
		}
		return fn(e)
	})
}

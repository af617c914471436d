// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// A search asks the guides, and reads whole what they do not know: the dumps of release 0.2,
// and the objects that have cold indexes or are newer than the last dump.

// NewSearch returns a timeline for [Timeline.AddGuided]. The caller must close it.
func NewSearch(e *env.Env, b Branch, r *env.Report) *Timeline {
	tl := newTimeline(e, spill.New(e.Spill), b, r)
	if b.Abandoned == nil {
		if ok, _ := copier.AnnouncesAll(e, b.dir); ok { // otherwise a listing finds the same
			tl.leads = tl.Space.NewMap()
		}
	}
	return tl
}

// AddGuided is [Timeline.AddStore] for a search. It takes what it needs of each summary from the
// guide, since a summary lists all objects.
func (tl *Timeline) AddGuided(ctx context.Context, name string, store destination.Store) error {
	reliedOn := tl.readLeads(name) // first, since a guide is written before it replaces any lead
	guides, err := tl.openGuides(ctx, name, store, func(string) bool { return true })
	if err != nil {
		return err
	}
	h, err := readHistory(ctx, store, func(id string) (*Summary, error) {
		if g := guides[id]; g != nil {
			return g.Summary, nil
		}
		sum, err := ReadHead(ctx, store, id)
		if err == nil {
			sum.isBrief = true
		}
		return sum, err
	})
	if err != nil {
		return err
	}
	if dumps := tl.addDumps(name, store, h, guides); !leadsSuffice(reliedOn, guides, dumps) {
		tl.leads = nil
	}
	tl.askSingly(ctx, name)
	return nil
}

// listAll prepares a search that cannot follow the leads. It lists the objects, and reads which of
// them the guides know and which the oldest dump covers.
func (tl *Timeline) listAll(ctx context.Context) {
	tl.leads = nil
	for _, name := range slices.Sorted(maps.Keys(tl.listed)) {
		if tl.listed[name].ask == nil {
			continue
		}
		if err := tl.list(ctx, name, tl.stores[name]); err != nil {
			tl.env.Fail(tl.report, "cannot search a destination", name, err)
			delete(tl.listed, name)
			delete(tl.stores, name)
		}
	}
	tl.guides = slices.DeleteFunc(tl.guides, func(g *guide) bool { return !tl.readGuidedObjects(ctx, g) })
	for len(tl.dumps) > 0 && !tl.readLists(ctx, tl.dumps[0]) {
		tl.dumps = tl.dumps[1:]
	}
}

// isSearched reports whether the entries of an object count in a search.
func (tl *Timeline) isSearched(at destination.Place) bool {
	if tl.failed.Has(placeKey(at)) || copier.HasEmptyIndex(at.Object) {
		return false
	}
	if tl.skipsCovered() && tl.period(at) == 0 {
		return false
	}
	return tl.belongs(at) && tl.exists(at)
}

// skipsCovered reports whether a search can skip the objects that the oldest dump covers. A repack
// has given up the files that were deleted before it, and the dump has all others. A partial dump
// proves nothing, and a damaged one may have been the oldest.
func (tl *Timeline) skipsCovered() bool {
	return len(tl.dumps) > 0 && tl.dumps[0].HasEarlier && !tl.dumps[0].isPartial() && !tl.hasDamage
}

// isUnguided reports whether an object counts in a search, and no guide knows it.
func (tl *Timeline) isUnguided(at destination.Place) bool {
	id, _ := tl.guided.Get(placeKey(at))
	knows := func(g *guide) bool { return g.destination == at.Destination && g.Summary.ID == id }
	return !slices.ContainsFunc(tl.guides, knows) && tl.isSearched(at)
}

// guideOf returns the guide that is used for the frames of a dump, or nil.
func (tl *Timeline) guideOf(id string) *guide {
	i := slices.IndexFunc(tl.guides, func(g *guide) bool { return g.Summary.ID == id })
	if i < 0 || !slices.ContainsFunc(tl.dumps, func(d *dump) bool { return d.ID == id }) {
		return nil
	}
	return tl.guides[i]
}

// errAgain says that a search has counted on a guide that is not used any more.
var errAgain = fmt.Errorf("a guide has failed during the command: run it again: %w", unix.EAGAIN)

// Search calls fn, which must only read, until it has run without the loss of a guide.
func (tl *Timeline) Search(ctx context.Context, fn func() error) error {
	for {
		if !tl.followsLeads() || tl.hasLostGuide {
			tl.listAll(ctx)
		}
		tl.hasLostGuide = false
		if err := cmp.Or(fn(), ctx.Err(), tl.Space.Err()); !tl.hasLostGuide || ctx.Err() != nil {
			return cmp.Or(tl.failure, err)
		}
	}
}

// HasGuides reports whether a search needs a [Selection].
func (tl *Timeline) HasGuides() bool { return len(tl.guides) > 0 }

// DropGuides makes the search read everything. That is faster for a large part of the volume.
func (tl *Timeline) DropGuides() {
	tl.hasLostGuide = tl.hasLostGuide || tl.HasGuides()
	tl.guides = nil
}

// ask calls fn for a guide, and stops using that guide if fn fails.
func (tl *Timeline) ask(ctx context.Context, g *guide, fn func(*guide) error) {
	if tl.Err() != nil || ctx.Err() != nil {
		return
	}
	if err := fn(g); err != nil && ctx.Err() == nil {
		if g.lines != nil { // nothing can take the place of a local guide
			tl.failure = err
			return
		}
		tl.warnOfGuide(g.destination, g.Summary.ID, err)
		tl.guides = slices.DeleteFunc(slices.Clone(tl.guides), func(other *guide) bool { return other == g })
		tl.hasLostGuide = true
	}
}

// readUnguided calls fn for the entries that keep accepts, of all that no guide knows.
func (tl *Timeline) readUnguided(
	ctx context.Context, keep func(*container.Entry) bool, fn func(*container.Entry),
) {
	for _, d := range tl.dumps {
		if tl.guideOf(d.ID) != nil || len(d.from) == 0 || tl.Err() != nil {
			continue
		}
		if !tl.collect(ctx, d, keep, fn) && cmp.Or(ctx.Err(), tl.Err()) == nil {
			tl.env.Fail(tl.report, "cannot read a dump: files that only it has are left out",
				d.ID, container.ErrDamaged)
		}
	}
	unguided := env.Filter(tl.candidates, tl.isUnguided)
	tl.readIndexes(ctx, tl.withoutOldCold(ctx, unguided), func(e *container.Entry) {
		if keep(e) {
			fn(e)
		}
	})
}

// MaxSelection is the number of directories above which a search should drop the guides.
const MaxSelection = 1 << 20

// Files calls fn for the entries that keep accepts, other than those of directories. It may leave
// out those that have no selected name. keep may also see entries of a damaged dump.
func (tl *Timeline) Files(
	ctx context.Context, q Selection, keep func(*container.Entry) bool, fn func(*container.Entry),
) {
	isWanted := func(e *container.Entry) bool { return !isDir(e) && keep(e) }
	tl.readUnguided(ctx, isWanted, fn)
	tl.readGuided(ctx, question{names: q}, func(e *container.Entry) {
		if isWanted(e) {
			fn(e)
		}
	})
}

// inodeBatch is how many inodes share a round of questions to the guides.
const inodeBatch = 1 << 18

// Inodes is a set of inodes.
type Inodes struct{ keys *spill.Map }

// NewInodes returns an empty set.
func (tl *Timeline) NewInodes() Inodes { return Inodes{tl.Space.NewMap()} }

// Add adds an inode.
func (set Inodes) Add(ino format.Ino) { set.keys.Put(InoKey(ino), "") }

// Has reports whether an inode was added.
func (set Inodes) Has(ino format.Ino) bool { return set.keys.Has(InoKey(ino)) }

// EntriesOf calls fn for all entries of some inodes.
func (tl *Timeline) EntriesOf(ctx context.Context, set Inodes, fn func(*container.Entry)) {
	tl.readUnguided(ctx, func(e *container.Entry) bool { return set.Has(e.Ino) }, fn)
	var batch []format.Ino
	for key := range set.keys.Scan("") {
		if batch = append(batch, format.Ino(lastNumber(key))); len(batch) == inodeBatch {
			tl.readGuided(ctx, question{inodes: batch}, fn)
			batch = batch[:0]
		}
	}
	tl.readGuided(ctx, question{inodes: batch}, fn)
}

// IsExpired reports whether an inode was last seen before the oldest dump. A repack may have
// deleted its data.
func (tl *Timeline) IsExpired(e *container.Entry) bool {
	return len(tl.dumps) > 0 && e.Seq < tl.dumps[0].Seq
}

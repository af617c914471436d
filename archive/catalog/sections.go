// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// browser says where a tree that is not loaded finds its entries.
type browser struct {
	all []*dump // also those after the time of the tree
	// unopened has the dumps whose guides are opened when they are needed, by ID.
	unopened map[string]bool

	// The following fields are found anew after the loss of a guide.
	whole   []*dump             // see [Entries]
	dumps   []section           // those of whole: the tree's dump, and older ones if that is partial
	objects []section           // the objects between these and the time of the tree
	later   func() []section    // the objects after that time
	local   map[string]*section // the sections of dumps without a guide, by ID; nil for one of no use
	earlier map[int][]section   // see [Tree.objectsAfter]
	adopted []*container.Entry  // see orphans.go
}

// findSections chooses the dump of the tree, and reads the objects after it that no guide knows.
func (t *Tree) findSections(ctx context.Context) {
	b := t.browser
	*b = browser{all: b.all, unopened: b.unopened, local: make(map[string]*section), earlier: make(map[int][]section)}
	t.Dump, t.base = nil, -1
	first := len(t.dumps) - 1 // the dump that lacks no inode
	for ; first >= 0; first-- {
		s, ok := t.dumpSection(ctx, first)
		if !ok {
			continue
		}
		d := t.dumps[first]
		if b.dumps, b.whole = append(b.dumps, s), append(b.whole, d); t.Dump == nil {
			t.Dump, t.base = d.Summary, first
		}
		if !d.isPartial() {
			break
		}
	}
	follows := func(sum *Summary) bool { return first < 0 || OldestFirst(sum, t.dumps[first].Summary) > 0 }
	after := places(t.candidates)
	if !t.followsLeads() {
		after = t.objectsOf(ctx, first+1, uncovered)
	}
	isTimely := func(at destination.Place) bool { return !t.isLateObject(at) }
	b.objects = t.objectSections(ctx, after, follows, isTimely, func(g *guide) bool {
		return g.First != "" && isTimely(destination.Place{Object: g.First})
	})
	b.later = sync.OnceValue(func() []section {
		if !t.hasEnd() {
			return nil
		}
		return t.objectSections(ctx, after, follows, t.isLateObject, func(*guide) bool { return true })
	})
	t.adopt(ctx, t.orphans(ctx))
}

// openGuidesOf opens the guides of the dumps that wants accepts.
func (t *Tree) openGuidesOf(ctx context.Context, wants func(*Summary) bool) {
	ids := make(map[string]bool)
	for _, d := range t.browser.all {
		if t.browser.unopened[d.ID] && wants(d.Summary) {
			ids[d.ID], t.browser.unopened[d.ID] = true, false
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.stores)) {
		if len(ids) > 0 && t.Err() == nil {
			guides, err := t.openGuides(ctx, name, t.stores[name], func(id string) bool { return ids[id] })
			t.guides = slices.AppendSeq(t.guides, maps.Values(guides))
			t.failure = cmp.Or(t.failure, err)
		}
	}
}

// dumpSection returns dump i, unless that is damaged, has late entries, or does not exist.
func (t *Tree) dumpSection(ctx context.Context, i int) (_ section, ok bool) {
	if i < 0 {
		return section{}, false
	}
	d, local := t.dumps[i], t.browser.local
	t.openGuidesOf(ctx, func(sum *Summary) bool { return sum.ID == d.ID })
	if g := t.guideOf(d.ID); g != nil && (!t.hasEnd() || !g.Summary.End.IsZero()) {
		if d.isNamedOnly {
			d.Summary = g.Summary
		}
		return section{guide: g, hasFrames: true}, true
	}
	if _, isKnown := local[d.ID]; !isKnown {
		var last container.Entry
		s := t.localSection(func(add func(*container.Entry)) {
			ok = (!d.isNamedOnly || t.readLists(ctx, d)) && t.collect(ctx, d, func(e *container.Entry) bool {
				last.Seen = max(last.Seen, e.Seen)
				return true
			}, add)
		})
		if local[d.ID] = nil; ok && !t.IsLate(&last) {
			local[d.ID] = &s
		} else if ok && i == 0 && d.HasEarlier {
			t.failure = tooEarly(time.Unix(0, last.Seen))
		}
	}
	if local[d.ID] == nil {
		return section{}, false
	}
	return *local[d.ID], true
}

// objectSections returns the objects that counts accepts. They come from the usable guides of some
// dumps, the oldest first, and then from those of a list that these guides do not know.
func (t *Tree) objectSections(ctx context.Context, list places, ofDump func(*Summary) bool,
	counts func(destination.Place) bool, isUsable func(*guide) bool) (sections []section) {
	has := func(at destination.Place) bool {
		return counts(at) && !copier.HasEmptyIndex(at.Object) && !t.failed.Has(placeKey(at)) && t.belongs(at) &&
			t.exists(at) && !t.isNeedless(at)
	}
	if !env.IsEmpty(env.Filter(list, has)) {
		t.openGuidesOf(ctx, ofDump)
	} else if !t.followsLeads() { // the list is complete
		return nil
	}
	for _, g := range t.guides {
		if ofDump(g.Summary) && isUsable(g) && (t.followsLeads() || t.readGuidedObjects(ctx, g)) {
			sections = append(sections, section{guide: g, hasObject: has})
		}
	}
	slices.SortStableFunc(sections, func(x, y section) int { return OldestFirst(x.Summary, y.Summary) })
	rest := env.Filter(list, func(at destination.Place) bool {
		id, _ := t.guided.Get(placeKey(at))
		knows := func(s section) bool { return s.destination == at.Destination && s.Summary.ID == id }
		return !slices.ContainsFunc(sections, knows) && has(at)
	})
	return append(sections, t.localSection(func(add func(*container.Entry)) { t.readIndexes(ctx, rest, add) }))
}

// objectsAfter returns the objects between dump i and the next one, or the time of the tree.
func (t *Tree) objectsAfter(ctx context.Context, i int) []section {
	b := t.browser
	if i == t.base {
		return b.objects
	}
	if b.earlier[i] != nil {
		return b.earlier[i]
	}
	for _, g := range t.guides {
		if g.Summary.ID == t.dumps[i+1].ID {
			b.earlier[i] = append(b.earlier[i], section{guide: g, hasObject: t.exists})
		}
	}
	// Once earlier dumps have expired, the oldest one covers too many objects to read them all.
	if b.earlier[i] == nil && !t.followsLeads() && (i >= 0 || !t.dumps[0].HasEarlier) {
		t.readBackTo(ctx, i+1)
		list := t.withoutOldCold(ctx, t.objectsOf(ctx, i+1, i+1))
		b.earlier[i] = []section{t.localSection(func(add func(*container.Entry)) { t.readIndexes(ctx, list, add) })}
	}
	return b.earlier[i]
}

// scan returns the directories at the ends of a section's records that have some prefixes.
func (tl *Timeline) scan(ctx context.Context, s section, prefixes ...string) (dirs []format.Ino) {
	for _, prefix := range prefixes {
		tl.ask(ctx, s.guide, func(g *guide) error {
			return g.table.Scan(prefix, func(key, _ string) error {
				dirs = append(dirs, format.Ino(lastNumber(key)))
				return nil
			})
		})
	}
	return dirs
}

// orphans returns the directories that have entries in them, and may lack their own.
func (t *Tree) orphans(ctx context.Context) *parents {
	b, q := t.browser, NewSelection()
	for _, s := range slices.Concat(b.dumps, b.objects) {
		record := orphanRecord
		if s.hasFrames {
			record = missingRecord
		}
		for _, dir := range t.scan(ctx, s, record) {
			if len(b.dumps) == 0 || !t.dumpHas(ctx, dir) {
				q.Dirs[dir] = true
			}
		}
	}
	p := t.newParents()
	for e := range t.gather(ctx, q, t.subdirs(ctx, q)...).All() {
		p.add(e)
	}
	return p
}

// dumpHas reports whether the tree's dump has an inode. It fetches no frame.
func (t *Tree) dumpHas(ctx context.Context, ino format.Ino) (has bool) {
	s := t.browser.dumps[0]
	t.ask(ctx, s.guide, func(*guide) error {
		pieces, err := s.piecesFor(question{inodes: []format.Ino{ino}})
		has = len(pieces) > 0
		return err
	})
	return has
}

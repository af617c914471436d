// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Browse returns the tree of a search at a time. ctx must last as long as the tree is used.
func (tl *Timeline) Browse(ctx context.Context, at time.Time) (*Tree, error) {
	// The leads leave out the objects of an old guide, of which a tree has to read some.
	if !tl.followsLeads() || slices.ContainsFunc(tl.guides, func(g *guide) bool { return g.isOld }) {
		tl.listAll(ctx)
	}
	t := &Tree{Timeline: tl, browser: &browser{all: slices.Clone(tl.dumps)}}
	return t, t.begin(ctx, at)
}

// Open is [Timeline.Browse] for a reader that has no volume, and no report in which to say that its
// result is incomplete. So the tree fails for good when a store does not answer. The stores must
// not return ENOENT for what they have lost since it was listed. The caller must close the tree.
func Open(
	ctx context.Context, e *env.Env, stores map[string]destination.Store, generation uint64, at time.Time,
) (*Tree, error) {
	t := &Tree{Timeline: NewTimeline(e, generation, new(env.Report))}
	t.isStrict = true
	err := t.addStores(ctx, stores)
	if err == nil {
		t.browser = &browser{all: slices.Clone(t.dumps), unopened: make(map[string]bool)}
		for _, d := range t.dumps {
			t.browser.unopened[d.ID] = true
		}
		err = t.begin(ctx, at)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (t *Tree) begin(ctx context.Context, at time.Time) error {
	if !at.IsZero() {
		if err := t.endAt(ctx, at); err != nil {
			return err
		}
	}
	t.hasLostGuide = false
	t.findSections(ctx)
	for t.needsNewSections(ctx) {
		t.replaceLostGuides(ctx)
	}
	return cmp.Or(ctx.Err(), t.Err())
}

// answer calls fn, which must only read, until it has run without the loss of a guide.
func (t *Tree) answer(ctx context.Context, fn func()) error {
	fn()
	for t.needsNewSections(ctx) {
		t.replaceLostGuides(ctx)
		fn()
	}
	return cmp.Or(ctx.Err(), t.Err())
}

// needsNewSections reports whether a guide has proved bad, and the tree can still do without it.
func (t *Tree) needsNewSections(ctx context.Context) bool {
	return t.hasLostGuide && ctx.Err() == nil && t.failure == nil
}

// replaceLostGuides finds the sections again, without the guides that have proved bad. A further
// guide may prove bad meanwhile.
func (t *Tree) replaceLostGuides(ctx context.Context) {
	if t.followsLeads() {
		t.listAll(ctx)
	}
	t.hasLostGuide = false
	t.findSections(ctx)
}

// subdirs returns the directories that may have a selected name.
func (t *Tree) subdirs(ctx context.Context, q Selection) (dirs []format.Ino) {
	for _, s := range slices.Concat(t.browser.dumps, t.browser.objects) {
		dirs = append(dirs, t.scan(ctx, s, q.subdirPrefixes()...)...)
	}
	for _, e := range t.browser.adopted {
		if q.Has(e.Links[0]) {
			dirs = append(dirs, e.Ino)
		}
	}
	return dirs
}

// gather returns some inodes, and the files of which any entry has a selected name.
func (t *Tree) gather(ctx context.Context, q Selection, inos ...format.Ino) *Entries {
	b, set := t.browser, t.NewSet()
	set.whole = b.whole
	note := func(e *container.Entry) { inos = append(inos, e.Ino) }
	sorted := func() []format.Ino { return slices.Compact(slices.Sorted(slices.Values(inos))) }
	// A newer entry may give a file another name, so each section is asked first by name and then
	// by inode. The tree's dump has one entry of each inode, so one question in between is enough.
	n := min(len(b.dumps), 1)
	others := slices.Concat(b.dumps[n:], b.objects)
	for _, s := range others {
		t.readSection(ctx, s, question{names: q}, note)
	}
	for _, s := range b.dumps[:n] {
		t.readSection(ctx, s, question{q, sorted()}, func(e *container.Entry) { note(e); set.Add(e) })
	}
	inos = sorted()
	for _, s := range others {
		t.readSection(ctx, s, question{inodes: inos}, set.Add)
	}
	for _, e := range b.adopted {
		if _, ok := slices.BinarySearch(inos, e.Ino); ok {
			set.Add(e)
		}
	}
	return set
}

// askLater adds late entries of some inodes, which are in order, until all are satisfied.
func (t *Tree) askLater(ctx context.Context, set *Entries, inos []format.Ino, isSatisfied func(*container.Entry) bool) {
	for i := 0; ; i++ {
		inos = slices.DeleteFunc(inos, func(ino format.Ino) bool { return isSatisfied(set.Get(ino)) })
		if len(inos) == 0 || i == len(t.browser.later()) {
			return
		}
		t.readSection(ctx, t.browser.later()[i], question{inodes: inos}, set.Add)
	}
}

// hasOwnData reports whether an inode needs no data, or has a good copy of its version.
func (t *Tree) hasOwnData(e *container.Entry) bool {
	return e == nil || !e.HasData() || slices.ContainsFunc(e.Copies, func(c container.Copy) bool {
		return c.Version == e.Version && !c.Damaged && t.Has(&c)
	})
}

// eachSelected calls fn for the nodes with selected names, and gives them only these.
func (t *Tree) eachSelected(ctx context.Context, q Selection, fn func(Node)) {
	set := t.gather(ctx, q, t.subdirs(ctx, q)...)
	defer set.records.Clear()
	selected := env.Filter(set.All(), func(e *container.Entry) bool { return slices.ContainsFunc(e.Links, q.Has) })
	var uncopied []format.Ino
	h := t.newHolders(selected, func(e *container.Entry) {
		if !t.hasOwnData(e) {
			uncopied = append(uncopied, e.Ino)
		}
	})
	defer h.ranks.Clear()
	t.askLater(ctx, set, slices.Clone(uncopied), t.hasOwnData)
	for _, ino := range uncopied {
		if e := set.Get(ino); e != nil && t.CanRestore(e) {
			h.add(e)
		}
	}
	// The naming fails only with the tree, which the caller checks.
	n := t.newNaming(h, func(node Node) error { fn(node); return nil })
	for e := range selected {
		names := len(e.Links)
		e.Links = slices.DeleteFunc(e.Links, func(l container.Link) bool { return !q.Has(l) })
		_ = n.offer(e, names)
	}
	_ = n.finish(ctx)
}

// Select returns the nodes that have selected names, each with only these.
func (t *Tree) Select(ctx context.Context, q Selection) (nodes []Node, _ error) {
	err := t.answer(ctx, func() {
		nodes = nil
		t.eachSelected(ctx, q, func(n Node) { nodes = append(nodes, n) })
	})
	outdated := NewSelection()
	for _, n := range nodes {
		if n.Fate == Outdated {
			for _, l := range n.Links {
				outdated.With(NameOf(l))
			}
		}
	}
	for i, n := range nodes {
		nodes[i].IsOlder = slices.ContainsFunc(n.Links, outdated.Has)
	}
	return slices.DeleteFunc(nodes, func(n Node) bool { return !n.HasNames() }), err
}

// Lookup returns the entry that has a name, or nil. The caller must check [Timeline.Err].
func (t *Tree) Lookup(ctx context.Context, name Name) *container.Entry {
	if nodes, _ := t.Select(ctx, NewSelection().With(name)); len(nodes) > 0 {
		return nodes[0].Entry
	}
	return nil
}

// Inode returns the entry of an inode, or nil. The caller must check [Timeline.Err].
func (t *Tree) Inode(ctx context.Context, ino format.Ino) (e *container.Entry) {
	if t.answer(ctx, func() { e = t.gather(ctx, Selection{}, ino).Get(ino) }) != nil || e == nil || t.IsLate(e) {
		return nil
	}
	return e
}

// Below returns the nodes with the selected names, and all below them, in rounds. The parents of
// each round's nodes are in earlier rounds. The last round has all files. Of the displaced nodes,
// it has only the directories without an entry, whose files may be newer than what has the name.
func (t *Tree) Below(ctx context.Context, top Selection) (iter.Seq2[int, Node], error) {
	nodes := t.Space.NewMap()
	err := t.answer(ctx, func() {
		nodes.Clear()
		q, depths := t.descend(ctx, top)
		count := uint64(0)
		t.eachSelected(ctx, q, func(n Node) {
			if count++; n.Fate != Displaced || isAdopted(n.Entry) {
				nodes.Put(spill.Key(cmp.Or(depths[n.Ino], math.MaxInt), count), t.encode(n))
			}
		})
	})
	return func(yield func(int, Node) bool) {
		reached := Selection{top.Names, maps.Clone(top.Dirs)} // all but the displaced directories
		for key, text := range nodes.Scan("") {
			var n Node
			if !t.decode(text, &n) {
				return
			}
			n.Links = slices.DeleteFunc(n.Links, func(l container.Link) bool { return !reached.Has(l) })
			if len(n.Links) > 0 && isDir(n.Entry) && n.HasNames() {
				reached.Dirs[n.Ino] = true
			}
			if len(n.Links) > 0 && !yield(int(spill.Number(key, 0)), n) {
				return
			}
		}
	}, err
}

// descend adds to a selection all directories that may lie below it, and returns their depths.
func (t *Tree) descend(ctx context.Context, top Selection) (all Selection, depths map[format.Ino]uint64) {
	all, depths = Selection{top.Names, maps.Clone(top.Dirs)}, make(map[format.Ino]uint64)
	for level, depth := top, uint64(1); len(level.Names)+len(level.Dirs) > 0; depth++ {
		set, next := t.gather(ctx, Selection{}, t.subdirs(ctx, level)...), NewSelection()
		for e := range set.All() {
			if slices.ContainsFunc(e.Links, level.Has) && !all.Dirs[e.Ino] {
				all.Dirs[e.Ino], next.Dirs[e.Ino], depths[e.Ino] = true, true, depth
			}
		}
		set.records.Clear()
		level = next
	}
	return all, depths
}

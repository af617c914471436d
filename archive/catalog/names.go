// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"iter"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// These rules say what has which name in a tree:
//
//   - An inode has the names of its newest entry, unless a dump shows that it was deleted.
//   - Of several inodes with one name, the newest that can be restored holds it.
//   - The name of a file without a copy goes to its predecessor, if it has one.
//   - A directory without an entry exists if something has a name in it: see orphans.go.

// Name is a name in a directory.
type Name struct {
	Dir  format.Ino
	Base string
}

// NameOf returns the name of a link.
func NameOf(l container.Link) Name {
	return Name{l.Dir, string(l.Path[strings.LastIndexByte(string(l.Path), '/')+1:])}
}

// key returns a string that starts no other key.
func (n Name) key() string { return spill.Key(uint64(n.Dir), uint64(len(n.Base))) + n.Base }

// Selection is some names, and all names in some directories.
type Selection struct {
	Names map[Name]bool
	Dirs  map[format.Ino]bool
}

// NewSelection returns a selection without names.
func NewSelection() Selection { return Selection{make(map[Name]bool), make(map[format.Ino]bool)} }

// With adds a name, and returns the selection.
func (q Selection) With(n Name) Selection {
	q.Names[n] = true
	return q
}

// Has reports whether a link is selected.
func (q Selection) Has(l container.Link) bool { return q.Dirs[l.Dir] || q.Names[NameOf(l)] }

// Fate says what a tree makes of an inode.
type Fate int

// The fates. Only a node with one of the first three has its names.
const (
	Present     Fate = iota
	Predecessor      // it has its names in the place of a later file without a copy
	Lacking          // it has no copy, and nothing can take its place
	Outdated         // it has no copy, and earlier files have its names
	Displaced        // other inodes hold its names
)

// Node is an inode with those of its links that share a fate.
type Node struct {
	*container.Entry
	Fate  Fate
	Names int // the number of its names in the whole tree, as far as the question shows
	// IsElsewhere says that a predecessor was in another directory. That may have admitted fewer
	// users, so the node admits only its owner.
	IsElsewhere bool
	// IsOlder says that the node stands in for later contents without a copy. Only [Tree.Select]
	// sets it.
	IsOlder bool
}

// HasNames reports whether the node shows in its directories.
func (n Node) HasNames() bool { return n.Fate <= Lacking }

func isDir(e *container.Entry) bool { return e.Type() == unix.S_IFDIR }

// holders has, for each name, the [Rank] and the type of the last inode that had it.
type holders struct{ ranks *spill.Map }

// newHolders takes the inodes that can be restored. It also shows each entry to see.
func (t *Tree) newHolders(all iter.Seq[*container.Entry], see func(*container.Entry)) holders {
	h := holders{t.Space.NewMap()}
	for e := range all {
		if see(e); t.CanRestore(e) {
			h.add(e)
		}
	}
	return h
}

func (h holders) add(e *container.Entry) {
	for _, l := range e.Links {
		if rank, _ := h.of(NameOf(l)); rank == "" || rank >= Rank(e) {
			h.ranks.Put(NameOf(l).key(), Rank(e)+spill.Key(uint64(e.Type())))
		}
	}
}

// of returns the rank and the type of a name's holder, or "" and 0.
func (h holders) of(n Name) (rank string, kind uint32) {
	if value, ok := h.ranks.Get(n.key()); ok {
		return value[:len(value)-8], uint32(lastNumber(value))
	}
	return "", 0
}

func (h holders) allow(e *container.Entry, l container.Link) bool {
	rank, _ := h.of(NameOf(l))
	return rank == "" || InoOfRank(rank) == e.Ino
}

// HasName reports whether a directory of [Tree.Entries] holds its name.
func (t *Tree) HasName(e *container.Entry) bool {
	return len(e.Links) > 0 && t.holders.allow(e, e.Links[0])
}

// EachNode calls fn for all inodes of a tree from [Load], other than directories.
func (t *Tree) EachNode(ctx context.Context, fn func(Node) error) error {
	n := t.newNaming(t.holders, fn)
	if err := t.EachFile(ctx, func(e *container.Entry) error { return n.offer(e, len(e.Links)) }); err != nil {
		return err
	}
	return n.finish(ctx)
}

// naming gives inodes their fates. Its holders may lack only the files that come from the dump.
type naming struct {
	*Tree
	holders holders
	fn      func(Node) error

	lacking *Entries
	wanted  holders    // the names of the lacking files
	filled  *spill.Map // those of them that a file of the dump or a predecessor has got
}

func (t *Tree) newNaming(h holders, fn func(Node) error) *naming {
	return &naming{t, h, fn, t.NewSet(), holders{t.Space.NewMap()}, t.Space.NewMap()}
}

// offer takes an inode, which may come with only some of its names.
func (n *naming) offer(e *container.Entry, names int) error {
	if !n.CanRestore(e) {
		n.wanted.add(e)
		n.lacking.Add(e)
		return n.Err()
	}
	isLost := func(l container.Link) bool { return !n.holders.allow(e, l) }
	held := slices.DeleteFunc(slices.Clone(e.Links), isLost)
	if len(held) == 0 {
		return n.fn(Node{Entry: e, Fate: Displaced})
	}
	names -= len(e.Links) - len(held)
	e.Links = held
	return n.give(Node{Entry: e, Names: names})
}

func (n *naming) give(node Node) error {
	for _, l := range node.Links {
		if key := NameOf(l).key(); n.wanted.ranks.Has(key) {
			n.filled.Put(key, spill.Key(uint64(node.Type())))
		}
	}
	return n.fn(node)
}

// fateOf returns the fate of one name of a file that has no copy.
func (n *naming) fateOf(e *container.Entry, l container.Link) Fate {
	rank, kind := n.holders.of(NameOf(l))
	if value, ok := n.filled.Get(NameOf(l).key()); ok {
		kind = uint32(lastNumber(value))
	}
	switch {
	case kind == unix.S_IFREG && (rank == "" || rank > Rank(e)):
		return Outdated
	case kind == 0 && n.wanted.allow(e, l):
		return Lacking
	}
	return Displaced
}

// finish gives the predecessors, and then the files without a copy.
func (n *naming) finish(ctx context.Context) error {
	search := n.newPredecessors()
	for e := range n.lacking.All() {
		for _, l := range e.Links {
			if n.fateOf(e, l) == Lacking {
				search.want(l, e.UID)
			}
		}
	}
	if err := search.each(ctx, n.give); err != nil {
		return err
	}
	for e := range n.lacking.All() {
		for _, fate := range []Fate{Lacking, Outdated, Displaced} {
			part := *e
			part.Links = slices.DeleteFunc(slices.Clone(e.Links), func(l container.Link) bool {
				return n.fateOf(e, l) != fate
			})
			if len(part.Links) == 0 {
				continue
			}
			if err := n.fn(Node{Entry: &part, Fate: fate, Names: len(part.Links)}); err != nil {
				return err
			}
		}
	}
	return n.Err()
}

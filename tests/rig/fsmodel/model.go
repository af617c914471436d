// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package fsmodel is a POSIX file system in memory, which says what a volume must hold. A test
// makes a call on a volume, and applies it to the model if it has succeeded. The model predicts
// names, link counts, data and xattrs. The other attributes are those that the test stores.
package fsmodel

import (
	"maps"
	"math/rand/v2"
	"slices"

	"scoutfs/format"
	"scoutfs/volume"
)

// Snapshot is all inodes at some moment, also those in use that have no name.
type Snapshot map[format.Ino]*State

// Named returns the inodes that can be reached by names.
func (s Snapshot) Named() Snapshot {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(_ format.Ino, st *State) bool { return st.Nlink == 0 })
	return s
}

// Model is a file system as it is now.
type Model struct {
	inodes map[format.Ino]*Inode // the inodes with a link or a reference
}

// Empty returns a model that has only a root directory.
func Empty(root volume.Attr) *Model { return New(Snapshot{root.Ino: {Attr: root}}) }

// New returns a model of what a test has read from a volume.
func New(snap Snapshot) *Model {
	m := &Model{inodes: map[format.Ino]*Inode{}}
	for ino, s := range snap {
		n := &Inode{State: s}
		n.Parent = n
		n.AssumeMapped()
		m.inodes[ino] = n
	}
	for _, d := range m.inodes {
		for _, ino := range d.Entries {
			m.inodes[ino].Parent = d
		}
	}
	return m
}

// Snapshot returns the present state, which later changes leave alone.
func (m *Model) Snapshot() Snapshot {
	s := make(Snapshot, len(m.inodes))
	for ino, n := range m.inodes {
		s[ino] = n.State
	}
	return s
}

// Has reports whether n still has a link or a reference.
func (m *Model) Has(n *Inode) bool { return m.inodes[n.Ino] == n }

// All returns the inodes in the order of their numbers, so that a seed repeats a choice among them.
func (m *Model) All() (list []*Inode) {
	for _, ino := range slices.Sorted(maps.Keys(m.inodes)) {
		list = append(list, m.inodes[ino])
	}
	return list
}

// Select is All for the inodes that keep accepts.
func (m *Model) Select(keep func(*Inode) bool) []*Inode {
	return slices.DeleteFunc(m.All(), func(n *Inode) bool { return !keep(n) })
}

// SomeDir returns a random directory that is not removed.
func (m *Model) SomeDir(rng *rand.Rand) *Inode {
	return m.Some(rng, func(n *Inode) bool { return n.IsDir() && n.Nlink > 0 })
}

// Some returns a random inode that keep accepts, or nil if there is none.
func (m *Model) Some(rng *rand.Rand, keep func(*Inode) bool) *Inode {
	list := m.Select(keep)
	if len(list) == 0 {
		return nil
	}
	return list[rng.IntN(len(list))]
}

// Lookup returns what a name leads to, or nil. It takes no reference.
func (m *Model) Lookup(dir *Inode, name string) *Inode { return m.inodes[dir.Entries[name]] }

// Create adds an inode with one reference. The name of a temporary file is empty.
func (m *Model) Create(dir *Inode, name string, a volume.Attr) *Inode {
	n := &Inode{State: &State{Attr: a}, Refs: 1}
	m.inodes[a.Ino] = n
	if name != "" {
		dir.addEntry(name, n)
	}
	return n
}

// Link gives n another name and another reference.
func (m *Model) Link(n, dir *Inode, name string) {
	n.Refs++
	n.Change(func(s *State) { s.Nlink++ })
	dir.addEntry(name, n)
}

// Remove is unlink or rmdir.
func (m *Model) Remove(dir *Inode, name string) {
	n := m.Lookup(dir, name)
	dir.removeEntry(name, n)
	n.Change(func(s *State) {
		s.Nlink--
		if s.IsDir() {
			s.Nlink = 0
		}
	})
	m.dropUnused(n)
}

// Rename moves an entry. The caller adds a whiteout, since the volume chooses its number.
func (m *Model) Rename(from *Inode, name string, to *Inode, newName string, flags uint32) {
	n := m.Lookup(from, name)
	other := m.Lookup(to, newName)
	if n == other {
		return
	}
	from.removeEntry(name, n)
	switch {
	case flags == volume.RenameExchange:
		to.removeEntry(newName, other)
		from.addEntry(name, other)
	case other != nil:
		m.Remove(to, newName)
	}
	to.addEntry(newName, n)
}

// Forget drops all references to n, which deletes it if it has no name.
func (m *Model) Forget(n *Inode) {
	n.Refs = 0
	m.dropUnused(n)
}

func (m *Model) dropUnused(n *Inode) {
	if n.Nlink == 0 && n.Refs == 0 {
		delete(m.inodes, n.Ino)
	}
}

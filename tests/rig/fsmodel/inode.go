// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fsmodel

import (
	"maps"
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/volume"
)

// State is an inode at some moment. Snapshots share it, so neither it nor its contents may change.
type State struct {
	volume.Attr
	Data    []byte
	Mapped  []bool // which 4 KiB blocks may have data, so that they are overwritten in place
	Target  string
	Entries map[string]format.Ino
	Xattrs  map[string]string
}

// Kind returns the type bits of the mode.
func (s *State) Kind() uint32 { return s.Mode & syscall.S_IFMT }

// IsDir reports whether the inode is a directory.
func (s *State) IsDir() bool { return s.Kind() == syscall.S_IFDIR }

// IsFile reports whether the inode is a regular file.
func (s *State) IsFile() bool { return s.Kind() == syscall.S_IFREG }

// Inode is an inode as it is now.
type Inode struct {
	*State
	Refs   uint64
	Parent *Inode // set for a directory; the root is its own parent
}

// Change replaces the state of n by a changed copy. The copy shares the slices and maps.
func (n *Inode) Change(fn func(*State)) {
	s := *n.State
	fn(&s)
	n.State = &s
}

// IsBelow reports whether the directory n is top or inside of it.
func (n *Inode) IsBelow(top *Inode) bool {
	for n != top && n != n.Parent {
		n = n.Parent
	}
	return n == top
}

func (n *Inode) addEntry(name string, child *Inode) {
	n.Change(func(s *State) {
		s.Entries = with(s.Entries, name, child.Ino)
		if child.IsDir() {
			s.Nlink++
			child.Parent = n
		}
	})
}

func (n *Inode) removeEntry(name string, child *Inode) {
	n.Change(func(s *State) {
		s.Entries = without(s.Entries, name)
		if child.IsDir() {
			s.Nlink--
		}
	})
}

// SetXattr adds or replaces an xattr.
func (n *Inode) SetXattr(name, val string) {
	n.Change(func(s *State) { s.Xattrs = with(s.Xattrs, name, val) })
}

// RemoveXattr removes an xattr.
func (n *Inode) RemoveXattr(name string) {
	n.Change(func(s *State) { s.Xattrs = without(s.Xattrs, name) })
}

// Write stores a copy of data at off.
func (n *Inode) Write(off int, data []byte) {
	end := off + len(data)
	n.Change(func(s *State) {
		s.Data = resized(s.Data, max(len(s.Data), end))
		copy(s.Data[off:], data)
		s.Mapped = resized(s.Mapped, max(len(s.Mapped), blocksOf(end)))
		for b := off / format.SmallSize; b < blocksOf(end); b++ {
			s.Mapped[b] = true
		}
	})
}

// Truncate sets the length of the data.
func (n *Inode) Truncate(size int) {
	n.Change(func(s *State) {
		s.Data = resized(s.Data, size)
		s.Mapped = s.Mapped[:min(len(s.Mapped), blocksOf(size))]
	})
}

// Fallocate has the modes of [volume.Volume.Fallocate].
func (n *Inode) Fallocate(mode uint32, off, size int) {
	if mode&volume.FallocKeepSize == 0 {
		n.Truncate(max(len(n.Data), off+size))
	}
	if mode&(volume.FallocPunchHole|volume.FallocZeroRange) != 0 && off < len(n.Data) {
		n.Change(func(s *State) {
			s.Data = slices.Clone(s.Data)
			clear(s.Data[off:min(off+size, len(s.Data))])
		})
	}
}

// AssumeMapped is for data that was read from a volume, and so does not show its holes.
func (n *Inode) AssumeMapped() {
	n.Change(func(s *State) { s.Mapped = slices.Repeat([]bool{true}, blocksOf(len(s.Data))) })
}

func blocksOf(size int) int { return (size + format.SmallSize - 1) / format.SmallSize }

func resized[T any](old []T, size int) []T {
	s := make([]T, size)
	copy(s, old)
	return s
}

func with[V any](old map[string]V, name string, val V) map[string]V {
	m := make(map[string]V, len(old)+1)
	maps.Copy(m, old)
	m[name] = val
	return m
}

func without[V any](old map[string]V, name string) map[string]V {
	m := maps.Clone(old)
	delete(m, name)
	return m
}

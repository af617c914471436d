// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"bytes"
	"fmt"
	"iter"

	"scoutfs/format"
)

// Inode is an inode of a view. An inode without links is being deleted, or is still open.
//
// Its methods read its other items through the cursor, so they need no memory however many there
// are. They are cheapest in the order Xattrs, Entries, Names, Target, Extents. Their loops must not
// be nested, and the bytes that they return are valid until the next step. After a failure they
// return less than there is, so the caller must not keep anything before it has asked [Cursor.Err].
// [Scan] does that.
type Inode struct {
	Ino format.Ino
	format.Inode

	c *Cursor
}

// Name is an entry of a directory.
type Name struct {
	Dir, Ino format.Ino
	Pos      uint64 // the position in the directory
	Type     uint8  // format.DirentFifo ...
	Name     []byte
}

// Extent is a run of blocks of a file.
type Extent struct {
	First, Blocks uint64 // the range in the file, in units of 4 KiB
	format.Extent
}

const lastIno = format.Ino(format.MaxKeyU64)

// keysOf returns the range of an inode's items of one type.
func keysOf(ino format.Ino, typ uint8) (lo, hi format.Key) {
	lo = format.Key{Zone: format.ZoneFS, First: uint64(ino), Type: typ}
	hi = lo
	hi.Second, hi.Third, hi.Fourth = format.MaxKeyU64, format.MaxKeyU64, 255
	return lo, hi
}

// Inodes returns the inodes from first to last. Each is valid until the next step.
func (c *Cursor) Inodes(first, last format.Ino) iter.Seq[*Inode] {
	return func(yield func(*Inode) bool) {
		_, end := keysOf(last, 255)
		defer func(outer *format.Key) { c.horizon = outer }(c.horizon)
		c.horizon = &end
		in := &Inode{c: c}
		for from := format.KeyInode(first); first <= last; {
			c.seek(&from, &end)
			it := c.next()
			if it == nil {
				return
			}
			// Other items come first only if their inode is being deleted.
			in.Ino = format.Ino(it.Key.First)
			if it.Key.Type == format.TypeInode && (!in.load(it) || !yield(in)) || in.Ino == last {
				return
			}
			from = format.KeyInode(in.Ino + 1)
		}
	}
}

// Inode returns one inode, or nil if it does not exist or cannot be read.
func (c *Cursor) Inode(ino format.Ino) *Inode {
	key := format.KeyInode(ino)
	c.seek(&key, &key)
	in := &Inode{Ino: ino, c: c}
	if it := c.next(); it == nil || !in.load(it) {
		return nil
	}
	return in
}

func (in *Inode) load(it *Item) (ok bool) {
	in.Inode, ok = format.LoadInode(it.Value, uint64(in.c.v.super.FmtVers))
	return ok || in.wrong(&it.Key)
}

// wrong makes the cursor fail because of an item that the format does not allow. It returns false.
func (in *Inode) wrong(key *format.Key) bool {
	if in.c.err == nil {
		in.c.err = &Damage{
			Device: in.c.v.meta.Name(), Keys: Span{*key, *key},
			Err: fmt.Errorf("item %v of inode %d has a wrong length or is missing", key, in.Ino),
		}
	}
	return false
}

// View returns the view that the inode is from.
func (in *Inode) View() *View { return in.c.v }

// Type returns the bits of the mode that S_IFMT covers.
func (in *Inode) Type() uint32 { return in.Mode & 0o170000 }

// Xattrs returns the names and values of the xattrs that want accepts, hidden ones included. A nil
// want accepts all.
func (in *Inode) Xattrs(want func(name []byte) bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		c := in.c
		for it := range c.Items(keysOf(in.Ino, format.TypeXattr)) {
			if it.Key.Fourth != 0 {
				continue // a later part of an unwanted one
			}
			h, name, value, ok := format.ParseXattr(it.Value)
			if !ok {
				in.wrong(&it.Key)
				return
			}
			if want != nil && !want(name) {
				continue
			}
			if len(value) < int(h.ValLen) {
				c.buf = append(append(c.buf[:0], name...), value...)
				if !in.appendParts(it.Key, len(name)+int(h.ValLen)) {
					return
				}
				name, value = c.buf[:len(name)], c.buf[len(name):]
			}
			if !yield(name, value) {
				return
			}
		}
	}
}

// appendParts fills the cursor's buffer up to size with the parts of an xattr that follow key.
func (in *Inode) appendParts(key format.Key, size int) bool {
	c := in.c
	for len(c.buf) < size {
		key.Fourth++
		it := c.next()
		if it == nil || it.Key != key || len(it.Value) != min(size-len(c.buf), format.MaxValue) {
			return in.wrong(&key)
		}
		c.buf = append(c.buf, it.Value...)
	}
	return true
}

// Entries returns the entries of a directory, in the order of readdir.
func (in *Inode) Entries() iter.Seq[Name] { return in.c.Entries(in.Ino, 0) }

// Entries returns the entries of a directory from a position on.
func (c *Cursor) Entries(dir format.Ino, pos uint64) iter.Seq[Name] {
	return func(yield func(Name) bool) {
		in := Inode{Ino: dir, c: c}
		_, hi := keysOf(dir, format.TypeReaddir)
		for it := range c.Items(format.KeyReaddir(dir, pos), hi) {
			if n, ok := in.name(in.Ino, it); !ok || !yield(n) {
				return
			}
		}
	}
}

// Lookup returns the inode that has a name in this directory, or 0.
func (in *Inode) Lookup(name string) format.Ino {
	hash := format.NameHash(name)
	for it := range in.c.Items(format.KeyDirent(in.Ino, hash, 0), format.KeyDirent(in.Ino, hash, format.MaxKeyU64)) {
		if n, ok := in.name(in.Ino, it); ok && string(n.Name) == name {
			return n.Ino
		}
	}
	return 0
}

// Names returns the entries that lead to the inode, ordered by directory and position.
func (in *Inode) Names() iter.Seq[Name] { return in.NamesFrom(0, 0) }

// NamesFrom is Names from a position in a directory on.
func (in *Inode) NamesFrom(dir format.Ino, pos uint64) iter.Seq[Name] {
	return func(yield func(Name) bool) {
		_, hi := keysOf(in.Ino, format.TypeBackref)
		for it := range in.c.Items(format.KeyBackref(in.Ino, dir, pos), hi) {
			if n, ok := in.name(format.Ino(it.Key.Second), it); !ok || !yield(n) {
				return
			}
		}
	}
}

func (in *Inode) name(dir format.Ino, it *Item) (Name, bool) {
	h, name, ok := format.ParseDirent(it.Value)
	return Name{Dir: dir, Ino: h.Ino, Pos: h.Pos, Type: h.Type, Name: name}, ok || in.wrong(&it.Key)
}

// Target returns the target of a symbolic link.
func (in *Inode) Target() []byte {
	c := in.c
	c.buf = c.buf[:0]
	for it := range c.Items(keysOf(in.Ino, format.TypeSymlink)) {
		c.buf = append(c.buf, it.Value...)
	}
	if key := format.KeySymlink(in.Ino, 0); in.Type() == 0o120000 && in.Nlink > 0 && uint64(len(c.buf)) != in.Size {
		in.wrong(&key)
	}
	return bytes.TrimSuffix(c.buf, []byte{0})
}

// Extents returns the extents of a file, in ascending order.
func (in *Inode) Extents() iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for it := range in.c.Items(keysOf(in.Ino, format.TypeExtent)) {
			e, ok := format.Load[format.Extent](it.Value)
			if !ok {
				in.wrong(&it.Key)
			}
			if !ok || !yield(Extent{it.Key.Second - it.Key.Third + 1, it.Key.Third, e}) {
				return
			}
		}
	}
}

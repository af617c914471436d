// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package changes follows the changes of all mounts of a volume through its two indexes of inodes.
package changes

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"syscall"

	"scoutfs/client"
	"scoutfs/format"
)

// Volume is the part of a [client.File] that a [Feed] uses.
type Volume interface {
	StatfsMore() (format.IocStatfsMoreResult, error)
	Inodes
}

// Inodes is a mount, or a view of its volume.
type Inodes interface {
	WalkInodes(index client.Index, first, last format.IocWalkEntry, buf []format.IocWalkEntry,
	) ([]format.IocWalkEntry, error)
	StatInode(ino format.Ino) (client.Stat, error)
	Paths(ino format.Ino) iter.Seq2[client.Path, error]
}

// batch is how many entries of each index are read ahead. A slow consumer delays no more than
// these.
const batch = 4096

// Change is the last change of an inode. Type, Size and Path are those of the time when it is read.
type Change struct {
	Seq  uint64
	Ino  format.Ino
	Data bool   // the contents or the size changed
	Type uint32 // the type bits of the mode
	Size int64
	Path string // one of the file's paths, from the root of the volume; empty for the root, and see Deep
	Deep bool   // the first path is too long for the volume to tell
}

// Feed delivers the changes of a volume in the order of their sequence numbers. It leaves out
// inodes that have no name any more.
type Feed struct {
	vol    Volume
	inodes Inodes
	next   format.IocWalkEntry
}

// NewFeed returns a feed that starts with the changes of a sequence number.
func NewFeed(vol Volume, from uint64) *Feed {
	return &Feed{vol: vol, inodes: vol, next: format.IocWalkEntry{Major: from}}
}

// CatchUp calls fn for the changes that are stable now, and flush after each batch of them. It
// stops after a batch when ctx is done. It reads the indexes only if there is something new, and
// leaves changes that become stable meanwhile for the next call: reading makes other mounts commit.
func (f *Feed) CatchUp(ctx context.Context, fn func(Change) error, flush func() error) error {
	s, err := f.vol.StatfsMore()
	if err != nil {
		return fmt.Errorf("ask for the stable sequence number: %w", err)
	}
	for f.next.Major <= s.CommittedSeq && ctx.Err() == nil {
		if err := f.deliverSome(s.CommittedSeq, fn); err != nil {
			return err
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// entry is an entry of one or both indexes.
type entry struct {
	format.IocWalkEntry
	data bool
}

// deliverSome delivers changes from f.next up to a stable sequence number, at most a batch of each
// index.
//
// The index of data changes is read first. An inode that changes meanwhile moves to a later
// place, and must not seem to have changed only its metadata.
func (f *Feed) deliverSome(stable uint64, fn func(Change) error) error {
	last := client.EndOfIndex
	last.Major = stable
	data, last, err := f.read(client.DataSeq, last)
	if err != nil {
		return err
	}
	meta, last, err := f.read(client.MetaSeq, last)
	if err != nil {
		return err
	}
	for _, e := range merge(data, meta, last) {
		c, named, err := f.describe(e)
		if err != nil {
			return fmt.Errorf("inode %d: %w", e.Ino, err)
		}
		if !named {
			continue
		}
		if err := fn(c); err != nil {
			return err
		}
		f.next, _ = client.NextWalkEntry(e.IocWalkEntry) // a later failure repeats nothing
	}
	f.next, _ = client.NextWalkEntry(last)
	return nil
}

// read returns the entries of an index from f.next to last, and the entry up to which the list is
// complete.
func (f *Feed) read(index client.Index, last format.IocWalkEntry) ([]format.IocWalkEntry, format.IocWalkEntry, error) {
	list, err := f.inodes.WalkInodes(index, f.next, last, make([]format.IocWalkEntry, batch))
	if err != nil {
		return nil, last, fmt.Errorf("read the index of changed inodes: %w", err)
	}
	if len(list) == batch {
		last = list[len(list)-1]
	}
	return list, last, nil
}

func isBehind(a, b format.IocWalkEntry) bool {
	return a.Major > b.Major || a.Major == b.Major && a.Ino > b.Ino
}

// merge returns the entries up to last in order. An entry of both lists appears once.
func merge(data, meta []format.IocWalkEntry, last format.IocWalkEntry) (out []entry) {
	for len(data) > 0 || len(meta) > 0 {
		var ch entry
		if len(meta) == 0 || len(data) > 0 && !isBehind(data[0], meta[0]) {
			ch = entry{data[0], true}
			data = data[1:]
			if len(meta) > 0 && meta[0] == ch.IocWalkEntry {
				meta = meta[1:]
			}
		} else {
			ch, meta = entry{meta[0], false}, meta[1:]
		}
		if isBehind(ch.IocWalkEntry, last) {
			break
		}
		out = append(out, ch)
	}
	return out
}

// describe looks at the inode of an entry. named is false if the inode or its last name has been
// removed meanwhile.
func (f *Feed) describe(e entry) (c Change, named bool, err error) {
	c = Change{Seq: e.Major, Ino: e.Ino, Data: e.data}
	if e.Ino == format.RootIno { // it cannot be opened by its number, and has no path
		c.Type = syscall.S_IFDIR
		return c, true, nil
	}
	st, err := f.inodes.StatInode(e.Ino)
	if errors.Is(err, syscall.ESTALE) {
		return c, false, nil
	}
	if err != nil || st.Nlink == 0 {
		return c, false, err
	}
	c.Type, c.Size = st.Type(), st.Size
	for p, err := range f.inodes.Paths(e.Ino) {
		if errors.Is(err, syscall.ENAMETOOLONG) { // any user can make such paths, of any length
			c.Deep = true
			return c, true, nil
		}
		if errors.Is(err, syscall.ELOOP) { // the file's directories are being removed or renamed
			return c, true, nil
		}
		c.Path = string(p.Path)
		return c, err == nil, err
	}
	return c, false, nil
}

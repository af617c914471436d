// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maker

import (
	"math"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/client"
	"scoutfs/format"
)

// Ordinary files and directories are made in batches, each inode in one step of the volume.
// That is only a shortcut. An inode that it fails for, whatever the reason, takes the long way,
// which knows about names that are taken and earlier runs, and reports errors.

// batch has the inodes that the next request makes.
type batch struct {
	inodes []*Queued
	names  map[batchName]bool
}

type batchName struct {
	dir  format.Ino
	name string
}

// Queued is an inode that one step can make.
type Queued struct {
	Entry container.Entry
	At    Spot
	Whole client.TreeEntry
	Ino   format.Ino // 0 unless it was made

	made   func(*Queued)
	alone  func() // the long way
	Refund func() // gives back its share of a user's quotas; may be nil
}

// Enqueue makes the inode of a shortcut and calls made. Otherwise it calls alone, also if q is nil.
// That happens at the latest in the next flush. Of two inodes that want one name, the first gets
// it.
func (m *Maker) Enqueue(q *Queued, made func(*Queued), alone func()) {
	if q == nil {
		m.Flush()
		if m.Stopped() == nil {
			alone()
		}
		return
	}
	q.made = made
	q.alone = alone
	name := batchName{q.At.Dir.Ino, q.At.Name}
	if m.batch.names[name] || len(m.batch.inodes) == env.MaxTogether {
		m.Flush()
	}
	m.batch.inodes = append(m.batch.inodes, q)
	m.batch.names[name] = true
}

// IsFirstWithData reports whether e is the first file with data. That one takes the long way, since
// the note "restored" must cover the numbers of a batch in advance.
func (m *Maker) IsFirstWithData(e *container.Entry) bool { return e.HasData() && m.newest == 0 }

// NewQueued returns nil for an inode that does not fit into one step.
func NewQueued(e *container.Entry, at Spot) *Queued {
	q := &Queued{Entry: *e, At: at}
	q.Whole = client.TreeEntry{Parent: at.Dir.Ino, Name: at.Name, Item: itemOf(e), MaxIno: math.MaxUint64}
	for _, x := range inode.StampedMarksOf(e.Copies) {
		if !q.Whole.Xattrs.Add(string(x.Name), x.Value) {
			return nil
		}
		q.Whole.Stamped++
	}
	for _, x := range e.Xattrs {
		if x.Name == inode.HoldXattr {
			return nil
		}
		if !inode.IsMark(string(x.Name)) && !q.Whole.Xattrs.Add(string(x.Name), x.Value) {
			return nil
		}
	}
	return q
}

// isLight bounds the memory of a batch, whatever a dump has.
func isLight(e *container.Entry) bool {
	const limit, overhead = 32 << 10, 256 // bytes
	size := len(e.Path()) + len(e.Target)
	for _, x := range e.Xattrs {
		size += overhead + len(x.Name) + len(x.Value)
	}
	for _, c := range e.Copies {
		size += overhead + len(c.Destination) + len(c.Object) + len(c.Anchor) + len(c.SHA256)
	}
	return size <= limit
}

// itemOf returns the attributes that [Maker.Fill] would set.
func itemOf(e *container.Entry) format.Inode {
	timespec := func(t container.Time) format.Timespec { // the volume refuses a wrong fraction
		return format.Timespec{Sec: uint64(t[0]), Nsec: uint32(min(uint64(t[1]), math.MaxUint32))}
	}
	in := format.Inode{
		Mode: e.Mode, UID: e.UID, GID: e.GID, Proj: e.Project,
		Atime: timespec(e.Atime), Mtime: timespec(e.Mtime), Crtime: timespec(e.Crtime),
	}
	if e.Size > 0 && !IsDir(e) {
		in.Size, in.DataVersion = uint64(e.Size), max(e.Version, 1)
	}
	if e.HasData() {
		in.OfflineBlocks = (in.Size + format.SmallSize - 1) / format.SmallSize
	}
	return in
}

// Flush makes the inodes of the batch.
func (m *Maker) Flush() {
	list := m.batch.inodes
	m.batch.inodes = nil
	clear(m.batch.names)
	if len(list) == 0 || m.Stopped() != nil {
		return
	}
	if m.Admit != nil {
		m.Recreate(m.Admit(list))
	} else {
		m.Recreate(list)
	}
	for _, q := range list {
		if q.Ino != 0 {
			q.made(q)
		} else if q.Refund != nil {
			q.Refund()
		}
	}
	for _, q := range list {
		if q.Ino == 0 && m.Stopped() == nil {
			q.alone()
		}
	}
}

// Recreate makes inodes with one request.
func (m *Maker) Recreate(list []*Queued) {
	if m.newest != 0 && m.NoteRestored(m.newest+env.MaxTogether) != nil {
		return // the long way reports why
	}
	entries := make([]client.TreeEntry, len(list))
	for i, q := range list {
		entries[i] = q.Whole
		if q.Entry.HasData() {
			entries[i].MaxIno = m.last
		}
	}
	m.env.Volume.Put(entries)
	for i, q := range list {
		q.Ino = entries[i].Ino
		if q.Entry.HasData() {
			m.newest = max(m.newest, q.Ino)
		}
	}
}

// PutOne makes an inode without data.
func (m *Maker) PutOne(e client.TreeEntry) (format.Ino, error) {
	list := []client.TreeEntry{e}
	m.env.Volume.Put(list)
	if list[0].Err != 0 {
		return 0, list[0].Err
	}
	return list[0].Ino, nil
}

// IsPlain reports whether one step of the volume can make an inode.
func IsPlain(e *container.Entry) bool {
	return (e.Type() == unix.S_IFREG || IsDir(e)) && isLight(e) && XattrOf(e, Capabilities) == nil
}

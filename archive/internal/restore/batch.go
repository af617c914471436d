// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"math"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
	"scoutfs/internal/client"
)

// Ordinary files and directories are made in batches, each inode in one step of the volume.
// That is only a shortcut. An inode that it fails for, whatever the reason, takes the long way,
// which knows about names that are taken, earlier runs and older daemons, and reports errors.

// batch has the inodes that the next request makes.
type batch struct {
	inodes []*queued
	names  map[batchName]bool
}

type batchName struct {
	dir  format.Ino
	name string
}

type queued struct {
	entry container.Entry
	at    spot
	whole client.TreeEntry
	ino   format.Ino // 0 unless it was made

	made   func(*queued)
	alone  func() // the long way
	refund func() // gives back its share of a user's quotas; may be nil
}

// enqueue makes the inode of a shortcut and calls made. Otherwise it calls alone, also if q is nil.
// That happens at the latest in the next flush. Of two inodes that want one name, the first gets
// it.
func (b *builder) enqueue(q *queued, made func(*queued), alone func()) {
	if q == nil {
		b.flush()
		if b.stopped() == nil {
			alone()
		}
		return
	}
	q.made = made
	q.alone = alone
	name := batchName{q.at.dir.ino, q.at.name}
	if b.batch.names[name] || len(b.batch.inodes) == env.MaxTogether {
		b.flush()
	}
	b.batch.inodes, b.batch.names[name] = append(b.batch.inodes, q), true
}

// isFirstWithData reports whether e is the first file with data. That one takes the long way, since
// the note "restored" must cover the numbers of a batch in advance.
func (b *builder) isFirstWithData(e *container.Entry) bool { return e.HasData() && b.newest == 0 }

// shortcut returns nil for an inode that must take the long way. parent may be nil.
func (b *builder) shortcut(e container.Entry, parent *dir) *queued {
	isDryRun := b.planned != nil
	if parent == nil || isDryRun || len(e.Links) != 1 || e.Retention || !isPlain(&e) || b.isFirstWithData(&e) {
		return nil
	}
	at, err := spotIn(parent, baseOf(e.Links[0]))
	if err != nil {
		return nil
	}
	if isOlder, err := b.timeline.ChooseVersion(b.ctx, &e); isOlder || err != nil {
		return nil
	}
	return newQueued(&e, at)
}

// newQueued returns nil for an inode that does not fit into one step.
func newQueued(e *container.Entry, at spot) *queued {
	q := &queued{entry: *e, at: at}
	q.whole = client.TreeEntry{Parent: at.dir.ino, Name: at.name, Item: itemOf(e), MaxIno: math.MaxUint64}
	for _, x := range inode.StampedMarksOf(e.Copies) {
		if !q.whole.Xattrs.Add(string(x.Name), x.Value) {
			return nil
		}
		q.whole.Stamped++
	}
	for _, x := range e.Xattrs {
		if !inode.IsMark(string(x.Name)) && !q.whole.Xattrs.Add(string(x.Name), x.Value) {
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

// itemOf returns the attributes that [builder.fill] would set.
func itemOf(e *container.Entry) format.Inode {
	timespec := func(t container.Time) format.Timespec { // the volume refuses a wrong fraction
		return format.Timespec{Sec: uint64(t[0]), Nsec: uint32(min(uint64(t[1]), math.MaxUint32))}
	}
	in := format.Inode{
		Mode: e.Mode, UID: e.UID, GID: e.GID, Proj: e.Project,
		Atime: timespec(e.Atime), Mtime: timespec(e.Mtime), Crtime: timespec(e.Crtime),
	}
	if e.Size > 0 && !isDir(e) {
		in.Size, in.DataVersion = uint64(e.Size), max(e.Version, 1)
	}
	if e.HasData() {
		in.OfflineBlocks = (in.Size + format.SmallSize - 1) / format.SmallSize
	}
	return in
}

// flush makes the inodes of the batch.
func (b *builder) flush() {
	list := b.batch.inodes
	b.batch.inodes = nil
	clear(b.batch.names)
	if len(list) == 0 || b.stopped() != nil {
		return
	}
	if isUndelete := b.flag != 0; isUndelete {
		b.recreate(b.admitAll(list))
	} else {
		b.recreate(list)
	}
	for _, q := range list {
		if q.ino != 0 {
			q.made(q)
		} else if q.refund != nil {
			q.refund()
		}
	}
	for _, q := range list {
		if q.ino == 0 && b.stopped() == nil {
			q.alone()
		}
	}
}

// recreate makes inodes with one request.
func (b *builder) recreate(list []*queued) {
	if b.newest != 0 && b.noteRestored(b.newest+env.MaxTogether) != nil {
		return // the long way reports why
	}
	entries := make([]client.TreeEntry, len(list))
	for i, q := range list {
		entries[i] = q.whole
		if q.entry.HasData() {
			entries[i].MaxIno = b.last
		}
	}
	b.env.Volume.Put(entries)
	for i, q := range list {
		q.ino = entries[i].Ino
		if q.entry.HasData() {
			b.newest = max(b.newest, q.ino)
		}
	}
}

// putOne makes an inode without data.
func (b *builder) putOne(e client.TreeEntry) (format.Ino, error) {
	list := []client.TreeEntry{e}
	b.env.Volume.Put(list)
	if list[0].Err != 0 {
		return 0, list[0].Err
	}
	return list[0].Ino, nil
}

// isPlain reports whether one step of the volume can make an inode.
func isPlain(e *container.Entry) bool {
	return (e.Type() == unix.S_IFREG || isDir(e)) && isLight(e) && xattrOf(e, capabilities) == nil
}

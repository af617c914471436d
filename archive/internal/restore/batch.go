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

// A restore makes ordinary files and directories in batches, each inode in one step of the volume.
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
	entry container.Entry // as the catalog has it
	at    spot
	whole client.WholeInode
	size  int64
	ino   format.Ino // 0 unless it was made
}

// restoreSoon makes an inode, at the latest in the next flush. Of two inodes that want one name,
// the first gets it.
func (b *rebuild) restoreSoon(e *container.Entry) {
	q := b.shortcut(e)
	if q == nil {
		b.flush()
		b.restoreAlone(e)
		return
	}
	name := batchName{q.at.dir.ino, q.at.name}
	if b.batch.names[name] || len(b.batch.inodes) == env.MaxTogether {
		b.flush()
	}
	b.batch.inodes, b.batch.names[name] = append(b.batch.inodes, q), true
}

func (b *rebuild) restoreAlone(e *container.Entry) {
	switch {
	case b.stopped() != nil:
	case isDir(e):
		b.restoreDir(e)
	default:
		b.restoreFile(e, false)
	}
}

// shortcut returns nil for an inode that must take the long way. So does the first file with data,
// since the note "restored" must cover the numbers of a batch in advance.
func (b *rebuild) shortcut(e *container.Entry) *queued {
	if e.Type() != unix.S_IFREG && !isDir(e) || len(e.Links) != 1 || e.Retention || !isLight(e) ||
		e.HasData() && b.newest == 0 || !b.holders.Allows(e, e.Links[0]) {
		return nil
	}
	parent, _ := b.dirs.get(e.Links[0].Dir)
	if parent == nil {
		return nil
	}
	at, err := spotIn(parent, baseOf(e.Links[0]))
	if err != nil {
		return nil
	}
	chosen := *e
	if isOlder, err := b.source.ChooseVersion(b.ctx, &chosen); isOlder || err != nil {
		return nil
	}
	q := newQueued(&chosen, at)
	if q != nil {
		q.entry = *e
	}
	return q
}

// newQueued returns nil for an inode that does not fit into one step.
func newQueued(e *container.Entry, at spot) *queued {
	q := &queued{entry: *e, at: at, size: e.Size}
	q.whole = client.WholeInode{Dir: at.dir.ino, Name: at.name, Item: itemOf(e), MaxIno: math.MaxUint64}
	for _, x := range inode.StampedMarksOf(e.Copies) {
		if !q.whole.AddXattr(string(x.Name), x.Value, true) {
			return nil
		}
	}
	for _, x := range e.Xattrs {
		if !inode.IsMark(string(x.Name)) && !q.whole.AddXattr(string(x.Name), x.Value, false) {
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
func (b *rebuild) flush() {
	list := b.batch.inodes
	b.batch.inodes = nil
	clear(b.batch.names)
	if len(list) == 0 || b.mayPublish() != nil {
		return
	}
	b.recreate(list)
	for _, q := range list {
		switch {
		case q.ino == 0:
			b.restoreAlone(&q.entry)
			continue
		case isDir(&q.entry):
			b.dirs.set(q.entry.Ino, q.at.holding(q.ino))
		}
		q.entry.Size = q.size
		b.count(&q.entry)
	}
}

// recreate makes inodes with one request.
func (b *builder) recreate(list []*queued) {
	// Without the note, the long way reports why.
	if b.newest == 0 || b.noteRestored(b.newest+env.MaxTogether) == nil {
		env.Together(b.env.Volume, list, func(v env.Volume, _ int, q *queued) {
			if q.entry.HasData() {
				q.whole.MaxIno = b.last
			}
			q.ino, _ = v.Recreate(&q.whole)
			if q.entry.HasData() {
				b.newest = max(b.newest, q.ino)
			}
		})
	}
}

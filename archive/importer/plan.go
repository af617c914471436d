// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"path"

	"golang.org/x/sys/unix"

	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

// This file compares the listing with the ledger. Both are in the same order, and an entry that has
// not changed costs no request.

// task is an item that needs a look at the volume.
type task struct {
	*listing.Item
	known ledger.Record // the record that its name had before this run
}

func (t *task) encode() string { return t.known.Encode() + t.Encode() }

func decodeTask(value string) *task {
	known, n := ledger.Decode(value)
	return &task{listing.Decode(value[n:]), known}
}

// plan is the result of the comparison.
type plan struct {
	tasks  *spill.Map // the tasks, in the order of their data
	gone   *spill.Map // the records without items, each directory after its entries
	serial uint64

	behindLinks *spill.Map // the gone names whose directory has become a symbolic link
	wouldRemove *spill.Map // the names that a dry run would have removed

	inhabited     *spill.Map // the directories of the source that still have a file of an earlier run
	lastInhabited string
	goneFiles     int64
}

func newPlan(s *spill.Space) plan {
	return plan{
		tasks: s.NewMap(), gone: s.NewMap(), inhabited: s.NewMap(), wouldRemove: s.NewMap(), behindLinks: s.NewMap(),
	}
}

const hiddenByList = "a later list has given its name to another object"

// takes reports whether the administrator wants the state of the source at a name.
func (b *pass) takes(name string) bool { return listing.Match(b.Take, name) != "" }

func (b *pass) compare() error {
	var symlink string // the name of the last symbolic link in the listing
	err := ledger.Join(b.book, b.Items, func(it *listing.Item, known ledger.Record) error {
		if it != nil && it.Type() == unix.S_IFLNK && b.IsTree() {
			symlink = known.Name
		} else if it == nil && inode.IsBelow(known.Name, symlink) {
			b.behindLinks.Put(known.Name, "")
		}
		switch {
		case it == nil, it.IsImplied() && known.Kind != "" && !known.IsDir:
			b.planRemoval(known)
		case !it.IsImplied():
			b.protect(it)
			b.planItem(&task{it, known})
		case b.List == nil && known != b.arrival(it, 0):
			b.put(b.arrival(it, 0))
		}
		return b.Stopped()
	})
	if err != nil {
		return err
	}
	b.planLinks()
	for _, old := range b.book.Scan(ledger.Remarks) {
		if b.Resolves(&old) {
			b.book.Drop(old)
		}
	}
	for r := range b.Remarks {
		r.Mount = b.MountOf(&r)
		label := r.Name
		if b.List != nil && r.Name == "." {
			label = "the list"
		}
		b.note(r, b.book.Get(r.Key()), label)
	}
	return b.Stopped()
}

func (b *pass) planItem(t *task) {
	lacksRecord := t.known.Kind == ""
	if lacksRecord {
		b.recoverRecord(t)
	}
	known, isFile := &t.known, !maker.IsDir(&t.Entry)
	if !isFile {
		b.listedDirs.Put(known.Name, t.encode())
	} else if known.Print != 0 {
		b.noteFormer(t)
		if dir := path.Dir(known.Name); dir != b.lastInhabited {
			b.lastInhabited = dir
			b.inhabited.Put(dir, "")
		}
	}
	if b.List != nil && known.Data != 0 && known.Data != t.Data && known.Object != t.Key && b.HasObject(known) {
		b.Hide(known.Name, known.Object, known.Data, hiddenByList)
	}
	if !known.HasArrived() || known.Print != t.Print || b.Again || b.takes(known.Name) || lacksRecord && isFile {
		b.schedule(t)
		return
	}
	if r := b.arrival(t.Item, known.Ino); r != *known {
		b.put(r)
	}
	if isFile {
		b.result.Unchanged++
		b.noteUnchanged(t)
	}
}

func (b *pass) schedule(t *task) {
	b.announce(t.known)
	if !maker.IsDir(&t.Entry) {
		b.env.Meter.Expect("", 0, 0)
	}
	b.tasks.Put(b.Place(t.Item)+"\x00"+t.known.Key(), t.encode())
}

// announce records a name that has arrived as interrupted. That must reach the ledger before the
// name is removed. Otherwise the run after a crash would take the removal for a user's.
func (b *pass) announce(r ledger.Record) {
	if r.HasArrived() {
		b.put(interrupted(r))
	}
}

func interrupted(r ledger.Record) ledger.Record {
	r.Kind = ledger.Failed
	r.Why = "its import was interrupted"
	r.IsSettled = false
	return r
}

// doTasks makes what is new or has changed. A new name of a file that the volume has comes last, so
// that it finds the inode.
func (b *pass) doTasks() {
	b.env.Meter.Counted()
	late := b.Space.NewMap()
	for _, tasks := range []*spill.Map{b.tasks, late} {
		for key, value := range tasks.Scan("") {
			if b.Stopped() != nil {
				return
			}
			if t := decodeTask(value); tasks != late && b.isNewLink(t) {
				late.Put(key, value)
			} else {
				b.doTask(t)
			}
		}
		b.Flush()
		tasks.Clear()
	}
}

// doTask finishes a task at the latest in the next flush.
func (b *pass) doTask(t *task) {
	b.Progress()
	if !maker.IsDir(&t.Entry) {
		b.env.Meter.Finish(0, 0, 0)
	}
	t.Crtime = source.TimeOf(b.env.Now())
	t.Project = b.project
	switch {
	case maker.IsDir(&t.Entry):
		if _, err := b.dirOf(t.known.Name); err != nil {
			b.conclude(t, 0, err)
		}
	case t.known.Kind != "" || t.known.Ino != 0 || !b.importSoon(t):
		if t.HasData() || t.Group != "" { // the numbers of the inodes keep the order of the source
			b.Flush()
		}
		b.importAlone(t)
	}
}

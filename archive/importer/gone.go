// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"errors"
	"fmt"
	"path"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
)

// This file deals with the names that the ledger has and the listing lacks. Unless --take names it,
// a name is removed only if all of this holds:
//
//   - The whole listing has succeeded, and has neither left out nor failed to read the place.
//   - The file system that had the entry is the one that is at its place now, or the
//     administrator has confirmed the loss with --delete-absent.
//   - The source, asked once more, says that the object does not exist.
//   - An import of this source has given the inode this name, and no user has changed the inode.

// A source that has lost all of at least manyFiles files may be other storage at the same address.
const manyFiles = 10

func (b *pass) planRemoval(r ledger.Record) {
	if b.List != nil && (r.Mount == 0 || b.HasObject(&r)) || b.MayLack(&r) { // a list may be one of many
		return
	}
	if !r.IsDir {
		b.goneFiles++
		b.orphans.Put(catalog.InoKey(r.Ino), "")
	}
	b.plan.serial++
	b.gone.Put(spill.Key(^b.plan.serial), r.Encode())
}

// doubtAbout says why the source may still have the entry of a record, or returns "". It changes
// the record so that a later run judges alike.
func (b *pass) doubtAbout(r *ledger.Record) string {
	now := b.MountOf(r)
	switch {
	case r.Kind == ledger.Absent && b.DeleteAbsent:
		r.Mount = now
	case r.Mount == 0: // the record is from a receipt
		if r.Kind != ledger.Arrived || b.Tar || !b.inhabited.Has(path.Dir(r.Name)) {
			return "nothing shows that its file system is mounted"
		}
		r.Mount = now
	case r.Mount != now:
		return "the file system that had it is not mounted there"
	case b.Form() == ledger.Objects && b.lastInhabited == "" && b.goneFiles >= manyFiles:
		r.Mount = 0
		return "the source has none of its earlier files, so it may be other storage"
	}
	return ""
}

// mayDelete reports whether the options allow the removal of a name that has surely vanished.
func (b *pass) mayDelete(r *ledger.Record) bool { return b.Delete && !r.IsSettled }

func (b *pass) settleVanished() {
	for _, value := range b.gone.Scan("") {
		if r, _ := ledger.Decode(value); b.doubtAbout(&r) == "" && b.mayDelete(&r) || b.takes(r.Name) {
			b.announce(r)
		}
	}
	b.Fatal = env.First(b.Fatal, b.book.Flush())
	for _, value := range b.gone.Scan("") {
		if b.Stopped() != nil {
			return
		}
		b.Progress()
		old, _ := ledger.Decode(value)
		r, err := b.settleGone(old)
		if err != nil {
			r.Kind = ledger.Failed
			r.Why = fmt.Sprintf("the listing lacks it: %.1000s", err)
		}
		switch {
		case r.Kind == "":
			b.book.Drop(r)
		case r.Kind == ledger.Arrived:
			b.put(r)
		case b.Stopped() == nil:
			if old.IsSettled && r.Kind == ledger.Vanished { // the decision to keep the file still holds
				old.Kind = r.Kind
				old.Why = ""
			}
			b.note(r, old, r.Name)
		}
	}
	b.lastSeen = foundDir{}
}

// settleGone returns the new record of a name that the listing lacks.
func (b *pass) settleGone(r ledger.Record) (ledger.Record, error) {
	t := &task{&listing.Item{Name: container.Name(r.Name), Class: b.class()}, r}
	doubt, isForced := b.doubtAbout(&r), b.takes(r.Name)
	isDoubtful := doubt != "" && !isForced
	at, h, err := b.find(t)
	switch {
	case err != nil, isDoubtful && !r.HasArrived() && (h != nil || r.Kind != ledger.Vanished):
		return r, err
	case h == nil || !b.isOwn(t, h):
		// A user has removed or renamed it. The record stays for as long as it may come back.
		err := checkExists(b.env.Volume, r.Ino)
		r.Kind = ""
		if t.known.HasArrived() && (isDoubtful || err == nil) {
			r.Kind = ledger.Arrived
			r.IsSettled = false
		}
		return r, env.IgnoreGone(err)
	case isDoubtful:
		r.Kind = ledger.Absent
		r.Why = doubt
		return r, nil
	}
	r.Kind = ledger.Vanished
	r.Why = "it has vanished at the source"
	if !isForced && !b.mayDelete(&r) {
		return r, nil
	}
	switch err = b.removeGone(t, at); err {
	case nil:
		r.Kind = ""
	case errUsers:
		r.Why += ", but a user has changed it, or it is in use"
		err = nil
	}
	return r, err
}

// class returns the class of the items whose absence this run can see.
func (b *pass) class() uint64 {
	if b.Tar {
		return listing.Member
	}
	return listing.WholeObject
}

func (b *pass) removeGone(t *task, at maker.Spot) error {
	r := &t.known
	if !b.Tar && !r.IsDir && !b.behindLinks.Has(r.Name) {
		if _, err := b.Source.Stat(b.Ctx, cmp.Or(r.Object, r.Name)); !errors.Is(err, unix.ENOENT) {
			return cmp.Or(err, errors.New("the source has it after all"))
		}
	}
	may := func(t *task, h *holder) bool { return b.isOwn(t, h) && (h.isUntouched() || b.takes(r.Name)) }
	if err := b.displace(t, at, may, func(*holder) error { return nil }); err != nil {
		return err
	}
	b.result.Removed++
	if b.DryRun {
		b.wouldRemove.Put(r.Name, "")
		b.env.Log.Info("would remove a name that has vanished at the source", "name", r.Name)
	} else {
		b.env.Log.Info("removed a name that has vanished at the source", "name", r.Name)
	}
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/listing"
	"scoutfs/archive/internal/source"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// This file decides what an import does with a name that is taken.

var errUsers = errors.New("the volume has another file there, or one that a user has changed or is writing")

// receipt is the value of [inode.ImportXattr].
type receipt struct {
	place uint64 // a checksum of the source and the name
	print uint64 // the fingerprint of the item, see [listing.Item.Print]
	state uint64 // a checksum of the inode as the import has made it
}

const receiptFormat = "%x %x %x"

func (r receipt) String() string { return fmt.Sprintf(receiptFormat, r.place, r.print, r.state) }

func (b *importer) receiptOf(it *listing.Item, state uint64) receipt {
	return receipt{xxhash.Sum64String(b.result.Source + "/" + string(it.Name)), it.Print, state}
}

// stateOf changes with all that a user can do to an inode, apart from its names and its entries.
func stateOf(e container.Entry) uint64 {
	e.Target = "" // it cannot change
	if isDir(&e) {
		e.Mtime = container.Time{}
	}
	return listing.Print(&e, spill.Key(e.Version))
}

// holder is an inode of the volume. Its receipt is zero unless an import has made it.
type holder struct {
	*inode.File
	receipt
}

func (b *importer) examine(ino format.Ino) (*holder, error) {
	f, err := b.inodes.WithXattrs(ino)
	if err != nil {
		return nil, err
	}
	var r receipt
	text := string(xattrOf(&f.Entry, inode.ImportXattr))
	if _, err := fmt.Sscanf(text, receiptFormat, &r.place, &r.print, &r.state); err != nil {
		r = receipt{}
	}
	return &holder{f, r}, nil
}

// sign takes the state from the volume, which may store a mode or an ACL in another form.
func (b *importer) sign(it *listing.Item, ino format.Ino) error {
	h, err := b.examine(ino)
	if err != nil {
		return err
	}
	return b.env.Volume.SetHidden(ino, inode.ImportXattr, b.receiptOf(it, stateOf(h.Entry)).String(), 0)
}

func (h *holder) isUntouched() bool {
	return h.state == stateOf(h.Entry) && !h.Retention && !h.IsPartial
}

// hasOtherOrigin reports whether a file needs an object that has changed, although its line in a
// list has not.
func (h *holder) hasOtherOrigin(it *listing.Item) bool {
	o := h.Origin()
	return o != nil && it.HasData() && source.CheckStamp(o, source.Locate(it.Copies[0].Object).Stamp) != nil
}

// isOwn reports whether an import of this source has given an inode the name of an item. The
// receipt has only the first name of a file.
func (b *importer) isOwn(it *listing.Item, h *holder) bool {
	return h.place == b.receiptOf(it, 0).place || h.print != 0 && h.print == b.ledger.get(it.Name)
}

func (b *importer) isReplaceable(it *listing.Item, h *holder) bool {
	return b.isOwn(it, h) && h.isUntouched()
}

// asideOf returns the name that a file has while [importer.removeOld] looks at it.
func asideOf(at spot) string {
	return fmt.Sprintf(".scoutfs-import-%016x", xxhash.Sum64String(at.name))
}

// holderOf returns what has the name of an item, or nil. It first puts back a file that a killed
// import has left aside.
func (b *importer) holderOf(it *listing.Item, at spot) (*holder, error) {
	v, in := b.env.Volume, at.dir.ino
	if in == 0 {
		return nil, nil
	}
	st, err := v.Lookup(in, at.name)
	if err == unix.ENOENT && !b.DryRun && b.ledger.get(it.Name) != 0 {
		if err = v.Rename(in, asideOf(at), in, at.name); err == nil {
			st, err = v.Lookup(in, at.name)
		}
	}
	if err != nil {
		return nil, env.Ignore(err, unix.ENOENT)
	}
	return b.examine(st.Ino)
}

// removeOld removes a file that an earlier run has made, unless a user has changed it. A user may
// open or replace the file at any moment, so the check that counts follows a rename.
func (b *importer) removeOld(it *listing.Item, at spot, old *holder) error {
	v, in, aside := b.env.Volume, at.dir.ino, asideOf(at)
	if !b.isReplaceable(it, old) {
		return errUsers
	}
	if err := b.mayRemove(it, in, at.name); err != nil || b.DryRun {
		return err
	}
	if b.ledger.get(it.Name) != old.print { // for holderOf
		if err := env.First(b.ledger.add(it.Name, old.print), b.ledger.flush()); err != nil {
			return err
		}
	}
	if err := v.Rename(in, at.name, in, aside); err != nil {
		return err
	}
	if err := b.mayRemove(it, in, aside); err != nil {
		return env.First(env.Wrap(v.Rename(in, aside, in, at.name), "the old file stays as %s", aside), err)
	}
	return v.Remove(in, aside)
}

func (b *importer) mayRemove(it *listing.Item, in format.Ino, name string) error {
	st, err := b.env.Volume.Lookup(in, name)
	isOpen := false
	if err == nil && st.Type() == unix.S_IFREG {
		isOpen, err = b.env.Volume.IsOpenForWriting(st.Ino)
	}
	if err != nil {
		return err
	}
	h, err := b.examine(st.Ino)
	if err == nil && (isOpen || isDir(&h.Entry) || !b.isReplaceable(it, h)) {
		return errUsers
	}
	return err
}

// adopt gives an origin to an offline file of another archive manager, and changes nothing else.
func (b *importer) adopt(it *listing.Item, f *inode.File) error {
	c := it.Copies[0]
	c.Version = f.DataVersion
	c.DataSeq = f.DataSeq
	c.Mtime = f.Mtime
	isKnown := func(old container.Copy) bool { return !source.LacksSum(&old) }
	old := f.CopyAt(c.Destination)
	isSameOrigin := old != nil && old.Offset == c.Offset && old.SHA256 == c.SHA256 &&
		source.Locate(old.Object).Key == source.Locate(c.Object).Key
	switch {
	case old != nil && isKnown(*old), isSameOrigin && !b.Again: // a new stamp would admit other bytes
		b.result.Unchanged++
		return nil
	case slices.ContainsFunc(f.Copies, isKnown):
		return errUsers
	case f.Size != it.Size, it.HasMtime && f.Mtime[0] != it.Mtime[0],
		cmp.Or(it.DataVersion, f.DataVersion) != f.DataVersion:
		return fmt.Errorf("the offline file there may have other contents: it has size %d, mtime @%d and "+
			"data_version %d", f.Size, f.Mtime[0], f.DataVersion)
	}
	if !b.DryRun {
		if err := b.noteRestored(f.Ino); err != nil {
			return err
		}
		if err := b.inodes.ReplaceOrigin(f.Ino, &c); err != nil {
			return err
		}
	}
	b.result.Marked++
	b.countFile(it)
	return nil
}

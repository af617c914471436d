// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/source"
)

// This file keeps an inode whose entry has changed at the source, if its data has not.

// keep reports whether an inode has the data of an item, and then brings the rest up to date.
func (b *pass) keep(t *task, h *holder) (bool, error) {
	isIntact, isClaimed := h.hasOnlyNewAccess(t.Item), b.isClaimed(t, h.Ino)
	if h.Type() != t.Type() || isClaimed && (isIntact || t.known.Print != t.Print) {
		return false, nil
	}
	e := h.merged(t.Item)
	if t.Line > 0 && !t.HasMtime { // the time is only a default
		e.Mtime = h.Mtime
	}
	needsUpdate := isIntact && h.lacks(t, e)
	// A user could write to the file just before it gets privileges.
	if needsUpdate && (e.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 || maker.XattrOf(e, maker.Capabilities) != nil) {
		return false, nil
	}
	if isSame, err := b.hasSameData(t, h); !isSame || err != nil {
		return false, err
	}
	if isIntact {
		b.claim(t, h.Ino)
	}
	if err := b.renewOrigin(t, h); err != nil {
		return false, err
	}
	if !needsUpdate {
		b.result.Unchanged++
		return true, nil
	}
	b.result.Updated++
	return true, b.updateAttributes(t.Item, e, h)
}

// lacks reports whether an inode has yet to get e, which are the attributes that a task has for it.
func (h *holder) lacks(t *task, e *container.Entry) bool {
	return h.state == 0 || aspectsOf(e) != aspectsOf(&h.Entry) && (h.print != t.Print || t.known.Kind == ledger.Failed)
}

// awaitsFirstRead reports whether nothing but the stamp says which data a file has.
func (h *holder) awaitsFirstRead() bool {
	o := h.Origin()
	return o != nil && h.Online == 0 && source.LacksSum(o)
}

// hasSameObject reports whether an origin and an item differ at most in the ctime of their object,
// and in which of its hard links they name.
func hasSameObject(t *task, old *container.Copy) bool {
	if !t.HasData() {
		return false
	}
	c := &t.Copies[0]
	was, now := source.Locate(old.Object), source.Locate(c.Object)
	return old.Destination == c.Destination && old.Offset == c.Offset && old.Size == c.Size &&
		cmp.Or(c.SHA256, old.SHA256) == old.SHA256 && (was.Key == now.Key || t.Class == listing.WholeObject) &&
		source.WithoutCtime(was.Stamp) == source.WithoutCtime(now.Stamp)
}

// hasSameData reports whether an item has the data with which an inode was imported. A program can
// write and then set the mtime back, so after a new ctime only the bytes can tell.
func (b *pass) hasSameData(t *task, h *holder) (bool, error) {
	isKnown := h.Ino == t.known.Ino
	hasSamePrint := h.print == t.Print || isKnown && t.known.Print == t.Print
	origin := h.CopyAt(source.Prefix + b.SourceName)
	switch {
	case hasSamePrint && !b.Again:
		return true, nil
	case h.awaitsFirstRead():
		return hasSameObject(t, h.Origin()), nil
	case hasSamePrint, t.Group != "" && inoIn(b.inodeOf, t.group()) == h.Ino:
		return true, nil
	case origin != nil && !hasSameObject(t, origin):
		return false, nil
	case isKnown && t.known.Data == t.Data && (b.IgnoreCtime || !b.IsTree() || !t.HasData()):
		return true, nil
	case t.Type() != unix.S_IFREG || h.Size != t.Size || !b.IsTree():
		return false, nil
	case h.Mtime != t.Mtime && !(isKnown && t.known.Data == t.Data):
		return false, nil
	case !t.HasData(), b.IgnoreCtime && b.Form() == ledger.Objects && h.hasOnlyNewAccess(t.Item):
		return true, nil
	}
	return b.hasSameBytes(t, h)
}

// hasSameBytes reads an item, and compares it with the checksum of a file.
func (b *pass) hasSameBytes(t *task, h *holder) (bool, error) {
	i := slices.IndexFunc(h.Copies, func(c container.Copy) bool {
		return c.Version == h.Version && c.Size == t.Size && !source.LacksSum(&c) && !inode.Dissents(&h.Entry, &c)
	})
	if i < 0 {
		return false, nil
	}
	b.env.Rare.Warn("ctime", "a file has a new ctime, so the import reads it to compare its data: "+
		"--ignore-ctime trusts its size and mtime instead", "name", t.Label())
	r, c := source.Reader{Source: b.Source}, t.Copies[0]
	defer r.Close()
	c.Sum = h.Copies[i].Sum
	_, err := r.Read(b.Ctx, container.Discard, &c, destination.NewSum(&h.Copies[i]))
	return err == nil, env.Ignore(err, source.ErrChanged)
}

// renewOrigin lets the origin of a file name the object of an item as that is now.
func (b *pass) renewOrigin(t *task, h *holder) error {
	old := h.CopyAt(source.Prefix + b.SourceName)
	if old == nil || b.DryRun || !hasSameObject(t, old) {
		return nil
	}
	c, at := *old, source.Locate(t.Copies[0].Object)
	at.Form = source.Locate(old.Object).Form // the kind of the checksum depends on it
	c.Object = at.String()
	c.Damaged = false
	if c.Object == old.Object {
		return nil
	}
	return b.inodes.ReplaceOrigin(h.Ino, &c)
}

// updateAttributes gives the attributes of e to an inode that was made from an earlier state of an
// item.
func (b *pass) updateAttributes(it *listing.Item, e *container.Entry, h *holder) error {
	if b.DryRun {
		return nil
	}
	// Without a state, the next run does not take a half of these changes for those of a user. That
	// run would also undo what users have chosen, so an inode with such choices keeps its state.
	v, r := b.env.Volume, h.receipt
	r.aspects = h.imported(it)
	if h.isUntouched() {
		r.state = 0
	}
	err := b.setReceipt(h.Ino, r)
	for _, x := range h.Xattrs {
		if err == nil && listing.IsPortable(x.Name) && maker.XattrOf(e, x.Name) == nil {
			err = v.RemoveXattr(h.Ino, string(x.Name))
		}
	}
	if err == nil && (h.UID != e.UID || h.GID != e.GID) {
		err = v.Chown(h.Ino, e.UID, e.GID)
	}
	if err == nil && e.Type() != unix.S_IFLNK && h.Mode != e.Mode {
		err = v.Chmod(h.Ino, maker.ModeBeforeACL(e))
	}
	if err == nil && h.Mtime != e.Mtime {
		err = v.SetTimes(h.Ino, e.Atime, e.Mtime)
	}
	if err != nil {
		return err
	}
	lost := b.SetXattrs(h.Ino, e)
	if r, err = b.storedReceipt(it, e, h.Ino); err != nil {
		return err
	}
	r.place = h.place
	r.others = h.others
	return cmp.Or(b.setReceipt(h.Ino, r), lost)
}

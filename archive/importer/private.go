// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"path"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/source"
)

// This file keeps an import from opening what its source may have kept private. It closes as few
// inodes as it can, normally only the top, so that one chmod opens the files.

// chooseCloses decides what a first run makes private. top is nil if the source does not list it.
func (b *pass) chooseCloses(top *listing.Item) (c ledger.Closes, _ error) {
	isShielded := false
	if tree, ok := b.Source.(source.Tree); ok {
		var err error
		if isShielded, err = tree.IsShielded(b.Ctx, b.env.Volume.Dir()); err != nil {
			return c, env.Wrap(err, "read the directories above the source")
		}
	}
	hasMode := top != nil && !top.LacksMode
	c.Top = isShielded || !hasMode || b.Tar // the members say nothing of who may read the tar file
	if b.book == nil {                      // this run makes the top
		c.Unknown = !c.Top && top.Mode&0o1 != 0
		return c, nil
	}
	keepsOut := isShielded || hasMode && !maker.AccessOf(&top.Entry).IsPublic()
	isExposed, err := b.isTopExposed()
	c.Unknown = isExposed
	c.Entries = isExposed && keepsOut
	return c, err
}

// isTopExposed reports whether all users can enter the top, unless an earlier run has made it. The
// administrator has then opened it on purpose.
func (b *pass) isTopExposed() (bool, error) {
	top, err := b.examine(b.book.Top)
	if err != nil || top.hasPlace(placeOf(b.SourceName, ".")) {
		return false, err
	}
	for dir := b.Dir; ; dir = path.Dir(dir) {
		st, err := inode.Resolve(b.env.Volume, dir)
		if err != nil || st.Mode&0o1 == 0 {
			return false, err
		}
		if dir == "." {
			return true, nil
		}
	}
}

// protect makes an item private if it has to be. Its print stays that of the source.
func (b *pass) protect(it *listing.Item) {
	if it.Type() == unix.S_IFLNK || it.Mode&0o77 == 0 || !b.mustClose(it) {
		return
	}
	isNews := b.book == nil || it.Name != "." && b.book.Began.IsZero()
	if isNews {
		b.env.Rare.Warn("private", "the import makes an entry private, since its source may have kept users out: "+
			"chmod opens it", "path", path.Join(b.env.Volume.Dir(), b.Dir, string(it.Name)))
	}
	catalog.MakePrivate(&it.Entry)
}

func (b *pass) mustClose(it *listing.Item) bool {
	name := string(it.Name)
	parent := path.Dir(name)
	lacksMode := it.LacksMode || it.IsImplied()
	switch {
	case name == ".":
		return b.closes.Top
	case b.closes.Entries:
		return parent == "." || it.Group != "" // another name of the inode may be in the top
	case !b.closes.Unknown || !lacksMode:
		return false
	case maker.IsDir(&it.Entry) && b.isForeignDir(name): // it keeps its attributes, so its entries are closed
		return false
	}
	return parent == "." || it.Group != "" || b.leavesOpen(parent)
}

// leavesOpen reports whether a directory has a mode from the source or from the volume.
func (b *pass) leavesOpen(dir string) bool {
	if b.lastParent.name != dir {
		value, isListed := b.listedDirs.Get(dir)
		b.lastParent = parentNote{dir, isListed && !decodeTask(value).LacksMode || b.isForeignDir(dir)}
	}
	return b.lastParent.isOpen
}

// parentNote is the last answer of [pass.leavesOpen].
type parentNote struct {
	name   string
	isOpen bool
}

// isForeignDir reports whether the volume has a directory at a name that no run has made. One that
// cannot be examined counts as such.
func (b *pass) isForeignDir(name string) bool {
	d, err := b.existingDir(name)
	if d == nil || d.Ino == 0 {
		return err != nil
	}
	old, err := b.examine(d.Ino)
	return err != nil || !old.hasPlace(placeOf(b.SourceName, name))
}

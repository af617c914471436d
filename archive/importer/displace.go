// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"errors"
	"fmt"
	"path"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/client"
)

// This file has the one way in which an import takes a name from an inode.

// isOwn reports whether an import of this source has given an inode the name of a task.
func (b *pass) isOwn(t *task, h *holder) bool {
	switch {
	case h.place == 0:
		return false
	case h.Ino == t.known.Ino && t.known.Print != 0:
		return true
	case h.hasPlace(placeOf(b.SourceName, t.known.Name)):
		return h.class == t.Class || h.class == 0 || maker.IsDir(&h.Entry)
	}
	// A receipt of release 0.4 has only the first name of a file.
	return t.Group != "" && b.former.Has(t.group()+catalog.InoKey(h.Ino))
}

func (b *pass) mayReplace(t *task, h *holder) bool {
	return b.takes(t.known.Name) || b.isOwn(t, h) && h.hasOnlyNewAccess(t.Item)
}

// asideOf returns the name that a file has while [pass.displace] looks at it.
func asideOf(at maker.Spot) string {
	return fmt.Sprintf(".scoutfs-import-%016x", xxhash.Sum64String(at.Name))
}

// find returns what has the name of a task, or nil. It makes no directory.
func (b *pass) find(t *task) (maker.Spot, *holder, error) {
	d, err := b.existingDir(path.Dir(t.known.Name))
	if d == nil {
		return maker.Spot{}, nil, err
	}
	at, err := maker.SpotIn(d, path.Base(t.known.Name))
	if err != nil {
		return at, nil, err
	}
	h, err := b.holderOf(t, at)
	return at, h, err
}

// holderOf returns what has the name of a task, or nil.
func (b *pass) holderOf(t *task, at maker.Spot) (*holder, error) {
	if at.Dir.Ino == 0 {
		return nil, nil
	}
	if t.known.Kind != "" && !t.known.HasArrived() && !b.DryRun {
		if err := b.clearAside(t, at); err != nil {
			return nil, fmt.Errorf("an interrupted import has left the old file as %s: %w", asideOf(at), err)
		}
	}
	st, err := b.env.Volume.Lookup(at.Dir.Ino, at.Name)
	if err != nil {
		return nil, env.Ignore(err, unix.ENOENT)
	}
	return b.examine(st.Ino)
}

// clearAside puts back a file that a killed import has left aside, or removes it if that import has
// made its successor.
func (b *pass) clearAside(t *task, at maker.Spot) error {
	v, in, aside := b.env.Volume, at.Dir.Ino, asideOf(at)
	if err := v.Rename(in, aside, in, at.Name); !errors.Is(err, unix.EEXIST) {
		return env.Ignore(err, unix.ENOENT)
	}
	if _, err := b.checkRemoval(t, maker.Spot{Dir: at.Dir, Name: aside}, b.mayReplace); err != nil {
		return env.Ignore(err, unix.ENOENT)
	}
	return v.Remove(in, aside)
}

// displace removes a name if may allows that, and lets create use the name. A user may open or
// replace the file at any moment, so the check that counts follows a rename. The old inode stays if
// create fails.
func (b *pass) displace(t *task, at maker.Spot, may func(*task, *holder) bool, create func(old *holder) error) error {
	v, in, aside := b.env.Volume, at.Dir.Ino, asideOf(at)
	if _, err := b.checkRemoval(t, at, may); err != nil || b.DryRun {
		return err
	}
	if t.known.Kind == "" { // after a crash, holderOf looks aside only for a name with such a record
		b.put(interrupted(t.known))
		b.Fatal = env.First(b.Fatal, b.book.Flush())
	}
	if err := b.Stopped(); err != nil {
		return err
	}
	if err := v.Rename(in, at.Name, in, aside); err != nil {
		return err
	}
	old, err := b.checkRemoval(t, maker.Spot{Dir: at.Dir, Name: aside}, may)
	if err == nil {
		err = create(old)
	}
	if err == nil {
		err = v.Remove(in, aside)
	}
	if err != nil {
		return cmp.Or(env.Wrap(v.Rename(in, aside, in, at.Name), "the old file stays as %s", aside), err)
	}
	return nil
}

// checkRemoval returns the inode of a name. It fails with errUsers if may refuses that, if it is
// open for writing, or if it has entries.
func (b *pass) checkRemoval(t *task, at maker.Spot, may func(*task, *holder) bool) (*holder, error) {
	v := b.env.Volume
	st, err := v.Lookup(at.Dir.Ino, at.Name)
	isOpen := false
	switch {
	case err != nil:
	case st.Type() == unix.S_IFREG:
		isOpen, err = v.IsOpenForWriting(st.Ino)
	case st.Type() == unix.S_IFDIR:
		err = v.ReadDir(st.Ino, func(e client.DirEntry) error {
			if b.wouldRemove.Has(path.Join(t.known.Name, e.Name)) {
				return nil
			}
			return errUsers
		})
	}
	if err != nil {
		return nil, err
	}
	h, err := b.examine(st.Ino)
	if err == nil && (isOpen || h.Retention || !may(t, h)) {
		err = errUsers
	}
	return h, err
}

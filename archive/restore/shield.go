// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/maker"
	"scoutfs/format"
)

// A shield is a directory that has kept some users away from the files below it. With --to, files
// leave their shields behind, so something else has to take their place.

type shield struct {
	maker.Access
	ino format.Ino // 0 unless the number is one of this volume
}

var errUnshielded = fmt.Errorf("a directory above it may have kept its owner out, and the directory of --to does "+
	"not: name one that is missing or private: %w", unix.EACCES)

// shields returns the closed directories above the top, both of that time and of today.
func (w *rewind) shields() (list []shield, _ error) {
	seen := make(map[format.Ino]bool) // entries of different times may form a loop
	for dir := w.old.Dir; dir != format.RootIno; {
		e := w.tree.Inode(w.Ctx, dir)
		if e == nil || len(e.Links) == 0 || seen[dir] { // it may have been closed to all but root
			list = append(list, shield{Access: maker.AccessOf(w.PrivateDir())})
			break
		}
		seen[dir] = true
		s := shield{maker.AccessOf(e), dir}
		if w.tree.IsAbandoned() {
			s.ino = 0
		}
		list = append(list, s)
		dir = e.Links[0].Dir
	}
	for _, at := range w.parentsToday {
		o, err := w.look(at)
		if err != nil {
			return nil, err
		}
		if o != nil && isAnyDir(o) == nil {
			list = append(list, shield{o.Access, o.ino})
		}
	}
	return slices.DeleteFunc(list, shield.IsPublic), nil
}

// isReplacedBy reports whether a directory keeps out each user that the shield has kept out, apart
// from the caller.
func (s shield) isReplacedBy(o *occupant, caller uint32) bool {
	isCallers := (o.UID == 0 || o.UID == caller) && o.Mode&0o77 == 0
	return isCallers || o.ino != 0 && o.ino == s.ino || o.MayReplace(s.Access) == nil
}

// shieldTop makes the top private if the directories on the way to it are more open than the old
// ones.
func (w *rewind) shieldTop(top *container.Entry) error {
	list, err := w.shields()
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(s shield) bool {
		return slices.ContainsFunc(w.way, func(o *occupant) bool { return s.isReplacedBy(o, w.privateDir().UID) })
	})
	if len(list) == 0 || top.Type() == unix.S_IFLNK {
		return nil
	}
	// A user gets only what that user can reach. Of any other owner, one group is known at best.
	owner := &User{UID: top.UID, Groups: []uint32{top.GID}}
	keepsOwnerOut := func(s shield) bool { return !owner.isAllowed(s.Access, unix.X_OK) }
	if w.user == nil && top.UID != 0 && slices.ContainsFunc(list, keepsOwnerOut) {
		return errUnshielded
	}
	if top.Mode&0o77 != 0 {
		w.Warn("a directory above has kept users out, so only the owner can use this now: chmod opens it",
			maker.Join(w.to, w.top.Base))
	}
	catalog.MakePrivate(top)
	w.privateTop = top.Ino
	return nil
}

// isMovedTop reports whether an entry is that of the top, and goes to another directory.
func (w *rewind) isMovedTop(e *container.Entry) bool {
	return w.to != "" && slices.ContainsFunc(e.Links, func(l container.Link) bool { return catalog.NameOf(l) == w.old })
}

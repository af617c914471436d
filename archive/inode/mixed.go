// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// This file tells whether the copy of a file that may change while it is read is exact or mixed.
// See doc/design/archive.md#busy-files.

// WatchAppends has the volume note from now on whether a file gets other changes than appends, and
// reports whether it does. That helps a copy of the version that the file has now, or of a later
// one.
func (t *Table) WatchAppends(f *File) bool {
	err := t.volume.SetHidden(f.Ino, format.AppendsName, "", 0)
	if env.Ignore(err, unix.ESTALE) != nil {
		t.env.Rare.Warn("watch", "the copy of a file counts as mixed if the file grows meanwhile: see 'scoutfs health'",
			"path", f.Path(), "err", err)
	}
	return err == nil
}

// HasMixed reports whether the finished reads of a file may have met other bytes than those of the
// examined version.
func (t *Table) HasMixed(f *File) (bool, error) {
	if err := t.confirm(f); err != unix.ESTALE {
		return false, err
	}
	// The confirmation has waited for the writes that were in flight, so this version counts them.
	now, err := t.Nameless(f.Ino)
	if err != nil {
		return true, env.IgnoreGone(err)
	}
	w := now.appends
	hasOnlyGrown := w.Reaches(now.DataVersion) && w.IsEmpty() && w.Base() <= f.DataVersion
	return !hasOnlyGrown, nil
}

// IsMixed reports whether the present contents of a file come from a mixed copy. Only a restore or
// an undelete makes such a file, since any other one has changed since that copy began.
func IsMixed(e *container.Entry) bool {
	return slices.ContainsFunc(e.Copies, func(c container.Copy) bool { return c.Version == e.Version && c.IsMixed })
}

// exactness is greater for an exact copy than for a mixed one.
func exactness(c *container.Copy) int {
	if c.IsMixed {
		return 0
	}
	return 1
}

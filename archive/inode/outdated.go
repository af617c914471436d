// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/container"
)

// MarkOutdated records the time of a change if the file had all its copies when an agent last saw
// it. The times of the file cannot tell later whether it had rested until then, or never rests.
func (t *Table) MarkOutdated(f *File) {
	isCurrent := func(c container.Copy) bool { return c.Version == f.Version }
	if f.outdated != 0 || !slices.ContainsFunc([]State{Releasable, Pinned, Released}, f.IsMarked) ||
		slices.ContainsFunc(f.Copies, isCurrent) || f.State() != Pending {
		return
	}
	at := f.Changed().Unix()
	if t.set(f.Ino, outdatedMark, fmt.Sprint(at), 0) == nil { // without the mark, the copy only comes earlier
		f.outdated = at
	}
}

// Outdated returns the time that [Table.MarkOutdated] has recorded, or one that is long ago.
func (f *File) Outdated() time.Time {
	if f.outdated > f.ctime { // a clock was wrong
		return time.Time{}
	}
	return time.Unix(f.outdated, 0)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"

	"scoutfs/archive/container"
)

// Shortfall says why a file is not as safe as its rule asks. The values are printed.
type Shortfall string

// The shortfalls. The last four do not follow from the file alone.
const (
	NoCopy      Shortfall = "missing"
	OnlyOrigin  Shortfall = "imported"
	OldCopy     Shortfall = "outdated"
	MixedCopy   Shortfall = "mixed"
	BadCopy     Shortfall = "damaged"
	NotReadBack Shortfall = "unverified"
	FailedRead  Shortfall = "unreadable"
	BadData     Shortfall = "differs"
	LostObject  Shortfall = "lost"
	Unavailable Shortfall = "unavailable"
	SameMedium  Shortfall = "shared"
	Unexamined  Shortfall = "unknown"
)

// ShortfallAt returns the copy in a destination that counts for a release, or why there is none.
func (f *File) ShortfallAt(destination string) (*container.Copy, Shortfall) {
	c := f.CopyAt(destination)
	switch trust := f.Trust(c); {
	case trust == Verified && f.IsUnreadable(c):
		return nil, FailedRead
	case trust == Verified:
		return c, ""
	case trust == Unverified:
		return nil, NotReadBack
	case trust == Bad:
		return nil, BadCopy
	case f.Origin() != nil:
		return nil, OnlyOrigin
	}
	switch old := NewestCopyAt(&f.Entry, destination); {
	case old == nil:
		return nil, NoCopy
	case old.IsMixed:
		return nil, MixedCopy
	}
	return nil, OldCopy
}

// FindPath returns the first path of the file that is accepted, also one that is too deep for
// Links. If none is and the file has more names than were read, it returns the first path.
func (f *File) FindPath(accepts func(path string) bool) (_ string, ok bool) {
	if i := slices.IndexFunc(f.rulePaths, accepts); i >= 0 {
		return f.rulePaths[i], true
	}
	return f.Path(), f.IsPartial || len(f.rulePaths) < len(f.Links)
}

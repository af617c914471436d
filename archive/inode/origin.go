// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// originMark + the name of a source has the origin of an imported file.
const originMark = "scoutfs.hide.srch.archive.source."

// OriginMark returns the xattr of the files that depend on a source, which the volume can search
// for.
func OriginMark(destination string) string { return originMark + source.Name(destination) }

// SourceTotalOf returns the total of these files.
func SourceTotalOf(destination string) [3]uint64 {
	return [3]uint64{SourceTotal, xxhash.Sum64String(destination) >> 1}
}

// markOf returns the xattr that records a copy. The locator of an origin is too long for a name.
func markOf(c *container.Copy) string {
	if source.Is(c.Destination) {
		return OriginMark(c.Destination)
	}
	return copyMark + copyName(c)
}

func (f *File) takeOrigin(name, value string) {
	v := fields{rest: value}
	version, object := v.text("version=", " "), v.text("at=", " ")
	if c, ok := decodeCopy(version+"."+source.Prefix+name+".origin", v.rest); ok && !v.failed {
		c.Object = object
		c.Damaged = slices.Contains(f.damagedOrigins, damagedMark+copyName(&c))
		f.Copies = append(f.Copies, c)
	}
}

// SoleOrigin returns the origin of the present data, unless a destination has a good copy of it.
func SoleOrigin(e *container.Entry) (origin *container.Copy) {
	for i := range e.Copies {
		switch c := &e.Copies[i]; {
		case c.Version != e.Version:
		case !source.Is(c.Destination):
			if TrustIn(e, c) != Bad {
				return nil
			}
		case origin == nil || origin.Damaged:
			origin = c
		}
	}
	return origin
}

// Origin returns the origin of a file whose data only a source has, or nil.
func (f *File) Origin() *container.Copy {
	if f.Offline == 0 {
		return nil
	}
	return SoleOrigin(&f.Entry)
}

// IsForeign reports whether a file is offline without any copy or origin. Other archive software
// has released it, and an import has yet to say where its data is.
func (f *File) IsForeign() bool { return f.Offline > 0 && len(f.Copies) == 0 }

// isIndependent reports whether a file is as safe without a source as its rule asks.
func (f *File) isIndependent() bool {
	s := f.State()
	return s == Released || s == Releasable || s == Pinned || f.Offline == 0 && s != Pending && s != Damaged
}

// ReplaceOrigin records an origin in place of one that may be damaged.
func (t *Table) ReplaceOrigin(ino format.Ino, c *container.Copy) error {
	if err := t.remove(ino, damagedMark+copyName(c)); err != nil {
		return err
	}
	return t.AddCopy(ino, c)
}

// ImportXattr says how an import has made an inode. It is no mark, so copies and dumps keep it.
const ImportXattr = "scoutfs.hide.archive.imported"

// IsImported reports whether the data of a file has come from a source.
func (f *File) IsImported() bool {
	return slices.ContainsFunc(f.Xattrs, func(x container.Xattr) bool { return x.Name == ImportXattr }) ||
		f.HasOrigin()
}

// HasOrigin reports whether a file still records where a source has its data.
func (f *File) HasOrigin() bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return source.Is(c.Destination) })
}

// DependsOn reports whether a file has an origin with a destination, and still needs it.
func (f *File) DependsOn(from string) bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return c.Destination == from }) &&
		!f.isIndependent()
}

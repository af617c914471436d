// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import "scoutfs/format"

// Range is what one lock covers: all keys from Start to End, both included.
// The start key is the lock's name. Ranges never overlap.
// See doc/reference/protocol.md#lock-ranges.
//
// It is two words, and not the keys, because it is made for each use of a lock.
type Range struct {
	kind uint64 // zone and type of the start key
	nr   uint64 // number of the group of 1024, where a zone has more than one lock
}

func kind(zone, typ uint8) uint64 { return uint64(zone)<<8 | uint64(typ) }

// hash spreads ranges over the top bits of its result.
func (r Range) hash() uint64 { return (r.nr ^ r.kind<<48) * 0x9e3779b97f4a7c15 }

// InodeGroup covers the items of the 1024 inode numbers around ino.
func InodeGroup(ino format.Ino) Range {
	return Range{kind(format.ZoneFS, 0), uint64(ino) / format.LockGroup}
}

// Index covers the index items of a type, format.TypeMetaSeq or
// format.TypeDataSeq, with the 1024 sequence numbers around seq.
func Index(typ uint8, seq uint64) Range {
	return Range{kind(format.ZoneInodeIndex, typ), seq / format.LockGroup}
}

// Orphans covers the items of all inodes without a link. Used as WO.
func Orphans() Range { return Range{kind: kind(format.ZoneOrphan, format.TypeOrphan)} }

// Quota covers the quota rules. Used as R and W.
func Quota() Range { return Range{kind: kind(format.ZoneQuota, 0)} }

// Totl covers the totals of totl tagged xattrs. Used as WO only.
func Totl() Range { return Range{kind: kind(format.ZoneTotl, 0)} }

// XattrIndex covers the index of indx tagged xattrs. Used as WO only.
func XattrIndex() Range { return Range{kind: kind(format.ZoneXattrIndex, 0)} }

// Rename serialises moves of directories in the whole cluster. It covers no
// item. Used as W.
func Rename() Range { return Range{kind: kind(format.ZoneRename, format.TypeRename)} }

// rangeNamed is the range whose lock may have the start key start. The caller compares the
// start key of the range: it differs if there is no such lock.
func rangeNamed(start *format.Key) Range {
	return Range{kind(start.Zone, start.Type), (start.First | start.Second) / format.LockGroup}
}

// Start is the first key.
func (r Range) Start() format.Key {
	k := format.Key{Zone: uint8(r.kind >> 8), Type: uint8(r.kind)}
	if k.Zone == format.ZoneInodeIndex {
		k.Second = r.nr * format.LockGroup
	} else {
		k.First = r.nr * format.LockGroup
	}
	return k
}

// End is the last key.
func (r Range) End() format.Key {
	k := r.Start()
	switch k.Zone {
	case format.ZoneRename:
		return k
	case format.ZoneOrphan:
		k.Second = format.MaxKeyU64
		return k
	case format.ZoneInodeIndex:
		k.Second |= format.LockGroup - 1
		k.Third = format.MaxKeyU64
		return k
	}
	end := format.KeyMax
	end.Zone = k.Zone
	if k.Zone == format.ZoneFS {
		end.First = k.First | (format.LockGroup - 1)
	}
	return end
}

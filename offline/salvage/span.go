// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"slices"
	"sort"

	"scoutfs/format"
)

// span is a range of keys that includes both ends.
type span struct{ lo, hi format.Key }

var allKeys = span{hi: format.KeyMax}

func (s span) has(k *format.Key) bool { return !k.Less(&s.lo) && !s.hi.Less(k) }
func (s span) meets(o span) bool      { return !s.hi.Less(&o.lo) && !o.hi.Less(&s.lo) }

// within returns the part of s that lies in o. The two must meet.
func (s span) within(o span) span {
	if s.lo.Less(&o.lo) {
		s.lo = o.lo
	}
	if o.hi.Less(&s.hi) {
		s.hi = o.hi
	}
	return s
}

func keySpan(k format.Key) span { return span{k, k} }

func zoneSpan(first, last uint8) span {
	return span{format.Key{Zone: first}, format.Key{Zone: last + 1}.Dec()}
}

// typeSpan has the keys of an inode's items from one type to another.
func typeSpan(ino format.Ino, first, last uint8) span {
	lo := format.Key{Zone: format.ZoneFS, First: uint64(ino), Type: first}
	hi := format.Key{Zone: format.ZoneFS, First: uint64(ino), Type: last + 1}
	return span{lo, hi.Dec()}
}

func inodeSpan(ino format.Ino) span { return typeSpan(ino, format.TypeInode, format.TypeExtent) }

// hashSpan has the keys of one type whose field Second is a hash of a name, or a directory.
func hashSpan(ino format.Ino, typ uint8, second uint64) span {
	lo := format.Key{Zone: format.ZoneFS, First: uint64(ino), Type: typ, Second: second}
	hi := lo
	hi.Third, hi.Fourth = format.MaxKeyU64, 255
	return span{lo, hi}
}

// indexSpan has the keys of an index of inodes from a sequence number on.
func indexSpan(typ uint8, seq uint64) span {
	return span{
		format.Key{Zone: format.ZoneInodeIndex, Type: typ, Second: seq},
		format.Key{Zone: format.ZoneInodeIndex, Type: typ + 1}.Dec(),
	}
}

// spans are disjoint and ascending.
type spans []span

func unite(list []span) (out spans) {
	for _, s := range slices.SortedFunc(slices.Values(list), func(a, b span) int { return a.lo.Compare(&b.lo) }) {
		if n := len(out) - 1; n < 0 || !out[n].meets(s) {
			out = append(out, s)
		} else if out[n].hi.Less(&s.hi) {
			out[n].hi = s.hi
		}
	}
	return out
}

func (l spans) meets(s span) bool {
	i := sort.Search(len(l), func(i int) bool { return !l[i].hi.Less(&s.lo) })
	return i < len(l) && l[i].meets(s)
}

func (l spans) has(k format.Key) bool { return l.meets(keySpan(k)) }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"slices"

	"scoutfs/format"
)

// xattrCheck is the state of checking one xattr, and the names with the same hash.
type xattrCheck struct {
	any   bool
	hash  uint64
	id    uint64
	total int // bytes of all parts
	have  int
	next  uint8 // the number of the next part
	bad   bool
	names []string // the names so far that have the current hash

	wantIndexes []xattrIndex
	wantEntries []format.SrchEntry
}

// xattrPart processes a part of an xattr. Rule 34.
func (f *fsCheck) xattrPart(key *format.Key, val []byte) {
	n := &f.cur
	x := &n.x
	if !x.any || key.Second != x.hash || key.Third != x.id {
		f.endXattr()
		if !x.any || key.Second != x.hash {
			x.names = x.names[:0]
		}
		x.any, x.hash, x.id, x.total, x.have, x.next, x.bad = true, key.Second, key.Third, 0, 0, 0, false
		if n.have && x.id >= n.in.NextXattrID {
			f.c.err(34, n.here, "id %d, the inode's next_xattr_id is %d", x.id, n.in.NextXattrID)
		}
	}
	if key.Fourth != x.next {
		if !x.bad {
			f.absent(Error, 34, n.here, "part %d is missing", x.next)
		}
		x.bad = true
		return
	}
	if x.next == 0 {
		f.xattrStart(key, val)
	} else if want := min(x.total-x.have, format.MaxValue); len(val) != want && !x.bad {
		f.c.err(34, n.here, "part of %d bytes instead of %d", len(val), want)
		x.bad = true
	}
	x.have += len(val)
	x.next++
}

// xattrStart processes the first part, with header and name.
func (f *fsCheck) xattrStart(key *format.Key, val []byte) {
	x := &f.cur.x
	h, name, value, ok := format.ParseXattr(val)
	if !ok {
		f.c.err(34, f.cur.here, "first part of %d bytes for a name of %d and a value of %d", len(val),
			h.NameLen, h.ValLen)
		x.bad = true
		return
	}
	x.total = format.XattrHdrSize + int(h.NameLen) + int(h.ValLen)
	text := string(name)
	if hash := uint64(format.XattrNameHash(text)); hash != key.Second {
		f.c.err(34, f.cur.here, "the hash of the name %q is %08x", text, hash)
	}
	for _, o := range x.names {
		if o == text {
			f.c.err(34, f.cur.here, "the inode has the name %q twice", text)
		}
	}
	x.names = append(x.names, text)
	f.tags(text, value, int(h.ValLen))
}

// endXattr checks that the last xattr has all its parts.
func (f *fsCheck) endXattr() {
	x := &f.cur.x
	if x.any && !x.bad && x.have != x.total {
		f.absent(Error, 34, f.cur.at, "the xattr with hash %08x and id %d has %d bytes instead of %d", x.hash,
			x.id, x.have, x.total)
	}
}

// tags collects the index items, totals and srch entries that the tags of an xattr's name
// require. Rules 34 to 37, 39.
func (f *fsCheck) tags(name string, value []byte, valLen int) {
	n := &f.cur
	t, ok := format.ParseTags(name)
	if !ok {
		f.c.err(34, n.here, "the tags of the name %q are wrong", name)
		return
	}
	if t&format.TagSrch != 0 {
		e := format.SrchEntry{Hash: format.Hash64(name), Ino: n.ino, ID: n.x.id}
		if f.c.exact {
			n.x.wantEntries = append(n.x.wantEntries, e)
		} else {
			f.c.report.SrchEntries++
			f.c.countEntry(&e)
		}
	}
	if t&format.TagTotl != 0 {
		abc, ok1 := format.ParseTotlName(name)
		v, ok2 := format.ParseNumber(value)
		if !ok1 || !ok2 || valLen != len(value) {
			f.c.err(34, n.here, "the total of the name %q or its value %.40q cannot be parsed", name, value)
		} else {
			k := format.KeyTotl(abc[0], abc[1], abc[2])
			sum := f.totals[k]
			sum.want.Total += v
			sum.want.Count++
			f.totals[k] = sum
		}
	}
	if t&format.TagIndx == 0 {
		return
	}
	if f.c.super.FmtVers < 2 {
		f.c.err(39, n.here, "indx xattr %q in a volume of format version 1", name)
		return
	}
	major, minor, ok := format.ParseIndxName(name)
	if !ok || valLen != 0 {
		f.c.err(34, n.here, "the position of the name %q cannot be parsed, or it has a value", name)
		return
	}
	if f.c.exact {
		n.x.wantIndexes = append(n.x.wantIndexes, xattrIndex{ino: n.ino, id: n.x.id, minor: minor, major: major})
	} else {
		f.c.sum.toggle(sideXattrIndex, n.ino, n.x.id, minor, uint64(major))
	}
}

// endTags compares the inode's xattrs with its index items and srch entries.
// Rules 36 and 37.
func (f *fsCheck) endTags() {
	n := &f.cur
	key := func(x *xattrIndex) *format.Key {
		k := format.KeyXattrIndex(x.major, x.minor, x.ino, x.id)
		return &k
	}
	difference(n.x.wantIndexes, n.indexes, compareIndexes, func(x *xattrIndex) {
		f.absent(Error, 36, place{ino: n.ino, key: key(x)}, "the indx xattr with id %d has no index item", x.id)
	}, func(x *xattrIndex) {
		if !n.have {
			f.lostXattrIndex(x)
			return
		}
		f.absent(Error, 36, place{ino: n.ino, key: key(x)}, "index item, but there is no such xattr")
	})
	difference(n.x.wantEntries, n.entries, func(a, b format.SrchEntry) int { return compareEntries(&a, &b) },
		func(e *format.SrchEntry) {
			f.toggles = append(f.toggles, *e)
			f.absent(Error, 37, n.at, "the srch xattr with id %d occurs an even number of times in srch files", e.ID)
		}, f.lostEntry)
}

func compareIndexes(a, b xattrIndex) int {
	return cmp.Or(cmp.Compare(a.ino, b.ino), cmp.Compare(a.id, b.id), cmp.Compare(a.major, b.major),
		cmp.Compare(a.minor, b.minor))
}

// difference sorts two sets and calls onlyA and onlyB for the elements of only one of them.
func difference[T any](a, b []T, compare func(a, b T) int, onlyA, onlyB func(*T)) {
	slices.SortFunc(a, compare)
	slices.SortFunc(b, compare)
	i, j := 0, 0
	for i < len(a) || j < len(b) {
		order := -1
		if i == len(a) {
			order = 1
		} else if j < len(b) {
			order = compare(a[i], b[j])
		}
		if order < 0 {
			onlyA(&a[i])
		} else if order > 0 {
			onlyB(&b[j])
		}
		if order <= 0 {
			i++
		}
		if order >= 0 {
			j++
		}
	}
}

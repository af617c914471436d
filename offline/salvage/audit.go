// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
)

// audit reads all items, and finds the inodes whose items contradict each other or may be
// incomplete. Only those are kept in memory afterwards.
type audit struct {
	*survey
	marked map[format.Ino]bool
	sums   digests

	totals    map[format.Key]format.Totl // the totals that the xattrs add up to
	oldTotals map[format.Key]format.Totl // the totals that the volume has stored
	badRules  []format.Key               // quota rules that no mount can delete
	inodes    uint64
	hasMarks  bool // some file records a copy in an archive
	lastIno   format.Ino

	usedData *blockset.Set
	disputed *blockset.Set // data blocks that have two owners, or that are also free

	// unsure counts the files that may be stale, and for which maxUnsure has no room.
	unsure, unsureMarked int
	parents              []dirParent // ascending; only if items may be stale
	recent               []link      // the last entries by name, which have the same hash
}

type dirParent struct{ ino, parent format.Ino }

// maxUnsure is how many files are examined and named only because nothing shows that they are
// current.
const maxUnsure = 100_000

// digests compare the items that lie far from their inode with those that the inode demands. Both
// sides toggle a hash in one bucket of each of two tables. An inode is in order unless both of its
// buckets are not zero at the end.
type digests struct {
	seed   maphash.Seed
	tables [2][]uint64
}

// newDigests takes up to 64 MiB.
func newDigests(blocks uint64) digests {
	n := 1 << min(bits.Len64(blocks*64|1<<12), 22)
	return digests{maphash.MakeSeed(), [2][]uint64{make([]uint64, n), make([]uint64, n)}}
}

func (d *digests) buckets(ino format.Ino) (a, b *uint64) {
	h, mask := maphash.Comparable(d.seed, ino), uint64(len(d.tables[0])-1)
	return &d.tables[0][h&mask], &d.tables[1][h>>32&mask]
}

func (d *digests) toggle(ino format.Ino, k format.Key, value []byte) {
	h := maphash.Comparable(d.seed, [5]uint64{
		k.First, k.Second, k.Third, uint64(k.Fourth)<<16 | uint64(k.Zone)<<8 | uint64(k.Type),
		maphash.Bytes(d.seed, value),
	})
	// The hash of an array is the XOR of hashes of its parts, so four similar keys would cancel.
	h = maphash.Comparable(d.seed, h)
	a, b := d.buckets(ino)
	*a, *b = *a^h, *b^h
}

func (a *audit) isSuspect(ino format.Ino) bool {
	x, y := a.sums.buckets(ino)
	return *x != 0 && *y != 0 || a.marked[ino]
}

func newAudit(s *survey) *audit {
	return &audit{
		survey: s, marked: make(map[format.Ino]bool), sums: newDigests(s.reader.count),
		totals: make(map[format.Key]format.Totl), oldTotals: make(map[format.Key]format.Totl),
		usedData: blockset.New(s.freeData.Size()), disputed: blockset.New(s.freeData.Size()),
	}
}

// compare is the first pass over the items.
func (a *audit) compare() error {
	f, hasRoot := new(file), false
	err := a.each(allKeys, func(it *view.Item) {
		if owner, ok := ownerOf(it); ok {
			a.sums.toggle(owner, it.Key, it.Value)
		}
		switch it.Key.Zone {
		case format.ZoneTotl:
			a.oldTotals[it.Key], _ = format.Load[format.Totl](it.Value)
		case format.ZoneQuota:
			r, ok := format.Load[format.QuotaRule](it.Value)
			if !ok || !r.Valid() || format.Hash64(it.Value) != it.Key.Second {
				a.badRules = append(a.badRules, it.Key)
			}
		case format.ZoneFS:
			if ino := format.Ino(it.Key.First); ino != f.ino {
				a.finish(f)
				*f = file{ino: ino, xattrs: f.xattrs[:0], links: f.links[:0], extents: f.extents[:0]}
				hasRoot = hasRoot || ino == format.RootIno
			}
			f.add(it)
			a.compareNames(it)
		}
	})
	a.finish(f)
	if !hasRoot {
		a.marked[format.RootIno] = true
	}
	for ino := range a.remains.files {
		a.marked[ino] = true
	}
	for ino := range a.remains.links {
		a.marked[ino] = true
	}
	a.markCycles()
	return err
}

// compareNames finds a name that a directory has twice.
func (a *audit) compareNames(it *view.Item) {
	if it.Key.Type != format.TypeDirent {
		return
	}
	l, _ := parseLink(it)
	if len(a.recent) > 0 && (a.recent[0].dir != l.dir || format.NameHash(a.recent[0].name) != it.Key.Second) {
		a.recent = a.recent[:0]
	}
	for _, other := range a.recent {
		if other.name == l.name {
			a.marked[other.ino], a.marked[l.ino] = true, true
		}
	}
	a.recent = append(a.recent, l)
}

func (a *audit) finish(f *file) {
	if f.ino == 0 {
		return
	}
	f.eachDistant(func(k format.Key, value []byte) { a.sums.toggle(f.ino, k, value) })
	a.count(f, 1)
	a.hasMarks = a.hasMarks || slices.ContainsFunc(f.xattrs, func(x xattr) bool {
		return strings.HasPrefix(x.name, copyMark)
	})
	for _, e := range f.extents {
		if e.Blkno != 0 {
			a.useData(uint64(e.Blkno), e.n)
		}
	}
	if f.isDir() && len(f.links) > 0 && len(a.stale) > 0 {
		a.parents = append(a.parents, dirParent{f.ino, f.links[0].dir})
	}
	keys := inodeSpan(f.ino)
	isStale, _, _ := a.mayBeStale(f.ino, keys)
	switch {
	case !f.isConsistent(), a.mayLackXattrs(f), a.unsureSeqs[f.in.DataSeq] && f.in.OnlineBlocks > 0:
		a.marked[f.ino] = true
	case isStale && a.unsureMarked < maxUnsure:
		a.marked[f.ino] = true
		a.unsureMarked++
	case isStale:
		a.unsure++
	}
}

// mayLackXattrs reports whether an xattr may have been in a hole of which nothing else is known.
func (a *audit) mayLackXattrs(f *file) bool {
	keys := typeSpan(f.ino, format.TypeXattr, format.TypeXattr)
	return f.in.NextXattrID > uint64(len(f.xattrs)) && a.missing.meets(keys)
}

// count adds a file to the totals and to the number of inodes if sign is 1, and takes it back if
// sign is -1.
func (a *audit) count(f *file, sign int) {
	if f.hasInode() {
		a.inodes += uint64(sign)
		a.lastIno = max(a.lastIno, f.ino)
	}
	for _, x := range f.xattrs {
		if k, amount, ok := x.total(); ok && !x.isTorn() {
			t := a.totals[k]
			a.totals[k] = format.Totl{Total: t.Total + amount*uint64(sign), Count: t.Count + uint64(sign)}
		}
	}
}

func (a *audit) useData(start, n uint64) {
	for _, other := range [...]*blockset.Set{a.usedData, a.freeData} {
		for start, n := range other.Runs(start, start+n, true) {
			a.disputed.Add(start, n)
		}
	}
	a.usedData.Add(start, n)
}

// markCycles finds directories that are their own ancestors, because a rename was lost.
func (a *audit) markCycles() {
	visitedBy := make([]uint32, len(a.parents))
	for first := range a.parents {
		for i, ok := first, true; ok; {
			if visitedBy[i] != 0 {
				if visitedBy[i] == uint32(first+1) {
					a.marked[a.parents[i].ino] = true
				}
				break
			}
			visitedBy[i] = uint32(first + 1)
			i, ok = slices.BinarySearchFunc(a.parents, a.parents[i].parent, func(d dirParent, ino format.Ino) int {
				return cmp.Compare(d.ino, ino)
			})
		}
	}
	a.parents = nil
}

// gather is the second pass. It returns the suspects, each with its distant items.
func (a *audit) gather() (map[format.Ino][]view.Item, error) {
	suspects := make(map[format.Ino][]view.Item)
	for ino := range a.marked {
		suspects[ino] = nil
	}
	isSet := func(h uint64) bool { return h != 0 }
	if len(suspects) == 0 && !slices.ContainsFunc(a.sums.tables[0], isSet) && len(a.stale) == 0 {
		return suspects, nil
	}
	// A file whose stale extent is disputed is known only now, and its distant items are in order.
	err := a.each(allKeys, func(it *view.Item) {
		if owner, ok := ownerOf(it); ok && a.isSuspect(owner) {
			suspects[owner] = append(suspects[owner], view.Item{Key: it.Key, Seq: it.Seq, Value: bytes.Clone(it.Value)})
		}
		ino := format.Ino(it.Key.First)
		if _, ok := suspects[ino]; ok || it.Key.Zone != format.ZoneFS {
			return
		}
		if a.isSuspect(ino) || it.Key.Type == format.TypeExtent && a.isDisputed(it) {
			suspects[ino] = nil
		}
	})
	return suspects, err
}

func (a *audit) isDisputed(it *view.Item) bool {
	e, _ := format.Load[format.Extent](it.Value)
	return e.Blkno != 0 && a.stale.has(it.Key) && a.disputed.HasAny(uint64(e.Blkno), it.Key.Third)
}

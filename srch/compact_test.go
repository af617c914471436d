// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch_test

import (
	"cmp"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/srch"
)

// miser is an allocator that lets only so many blocks be freed.
type miser struct {
	btree.Allocator
	left  int
	freed map[format.Blkno]int
}

func (m *miser) FreeBlock(b format.Blkno) error {
	if m.left == 0 {
		return alloc.ErrNoSpace
	}
	m.left--
	m.freed[b]++
	return nil
}

// index is a set of files and what they should say.
type index struct {
	t    *testing.T
	v    *volume
	r    *rand.Rand
	odd  map[format.SrchEntry]bool
	logs []format.SrchFile
	all  []format.SrchFile // sorted ones
	n    srch.CompactCounts

	stops int // pieces that a test ended
}

// stop ends every second merge that comes to an entry at the last offset.
func (x *index) stop() bool {
	x.stops++
	return x.stops%2 == 1
}

// room starts another transaction.
func (x *index) room() {
	must(x.t, x.v.w.Write())
	x.v.refill(x.t)
}

// log adds a log file of n changes, which create and remove xattrs.
func (x *index) log(n int) {
	var add []format.SrchEntry
	for range n {
		e := format.SrchEntry{
			Hash: uint64(x.r.IntN(6)) * 0x1234567890, Ino: format.Ino(x.r.IntN(30000)), ID: uint64(x.r.IntN(2)),
		}
		if x.r.IntN(4) == 0 {
			e.Hash = x.r.Uint64()
		}
		add = append(add, e)
		for x.r.IntN(3) == 0 {
			add = append(add, add[x.r.IntN(len(add))])
		}
	}
	for i := range add {
		if x.odd[add[i]] = !x.odd[add[i]]; !x.odd[add[i]] {
			delete(x.odd, add[i])
		}
	}
	var f format.SrchFile
	must(x.t, srch.AppendLog(x.v.tx, &f, add))
	x.logs = append(x.logs, f)
}

// compact makes one file of several.
func (x *index) compact(flag uint8, files []format.SrchFile) {
	x.t.Helper()
	c := format.SrchCompact{Flags: flag, Nr: uint8(len(files))}
	for i := range files {
		c.In[i].File = files[i]
	}
	for done := false; !done; {
		x.room()
		if avail, _ := x.v.pair.Room(); avail < int(srch.CompactRoom(&c)) {
			x.t.Fatalf("%d blocks are needed", srch.CompactRoom(&c))
		}
		before := c
		var err error
		done, err = srch.Compact(x.v.tx, &c,
			srch.CompactOptions{Blocks: 1 + x.r.IntN(3), Pause: x.v.w.Write, Counts: &x.n,
				PadLogs: func() bool { return x.r.IntN(2) == 0 }, StopMerge: x.stop})
		must(x.t, err)
		if !done && c.Out.Blocks == before.Out.Blocks {
			x.t.Fatal("a piece of work made nothing")
		}
	}
	x.remove(files)
	if c.Out.Blocks == 0 {
		return
	}
	x.all = append(x.all, c.Out)
	list := entries(x.t, x.v.c, &c.Out)
	check(x.t, x.v.c, &c.Out, list)
	for i := 1; i < len(list); i++ {
		if srch.Compare(&list[i-1], &list[i]) >= 0 {
			x.t.Fatalf("entry %v after %v", list[i], list[i-1])
		}
	}
}

// remove frees files in pieces. Each of their blocks must be freed once.
func (x *index) remove(files []format.SrchFile) {
	x.t.Helper()
	want := map[format.Blkno]int{}
	c := format.SrchCompact{Flags: format.SrchCompactDelete, Nr: uint8(len(files))}
	for i := range files {
		c.In[i].File = files[i]
		must(x.t, srch.Blocks(x.v.c, &files[i], func(ref format.BlockRef, _ int) error {
			want[ref.Blkno]++
			return nil
		}))
	}
	m := miser{Allocator: x.v.pair, freed: map[format.Blkno]int{}}
	tx := *x.v.tx
	tx.Alloc = &m
	for done := false; !done; {
		if srch.Deleted(&c) {
			x.t.Fatal("deleted, but not done")
		}
		m.left = 1 + x.r.IntN(5)
		var err error
		done, err = srch.Compact(&tx, &c, srch.CompactOptions{})
		must(x.t, err)
	}
	if !srch.Deleted(&c) || !maps.Equal(want, m.freed) {
		x.t.Fatalf("%d blocks were freed, want %d", len(m.freed), len(want))
	}
}

// search compares a search with the model.
func (x *index) search(hash uint64, first, last format.Ino, most int) {
	x.t.Helper()
	var want []format.Ino
	for e := range x.odd {
		if e.Hash == hash && e.Ino >= first && e.Ino <= last {
			want = append(want, e.Ino)
		}
	}
	slices.Sort(want)
	want = slices.Compact(want)
	var got []format.Ino
	for more := true; more; {
		s := srch.NewSearch(x.v.c, hash, first, last, most)
		for i := range x.logs {
			must(x.t, s.Log(&x.logs[i]))
		}
		for i := range x.all {
			must(x.t, s.Sorted(&x.all[i]))
		}
		var inos []format.Ino
		inos, more = s.Found()
		got = append(got, inos...)
		if more {
			first = inos[len(inos)-1] + 1
		}
	}
	if !slices.Equal(want, got) {
		x.t.Fatalf("search for %x finds %d inodes, want %d", hash, len(got), len(want))
	}
}

// TestCompaction compacts random logs again and again, and searches.
func TestCompaction(t *testing.T) {
	const seed = 11
	t.Logf("seed %d", seed)
	x := &index{t: t, v: newVolume(t), r: rand.New(rand.NewPCG(seed, 0)), odd: map[format.SrchEntry]bool{}}
	for round := range 16 {
		x.room()
		x.log(1 + x.r.IntN(20000))
		if len(x.logs) == 4 {
			x.compact(format.SrchCompactLog, x.logs)
			x.logs = nil
		}
		if len(x.all) == 3 {
			files := x.all
			x.all = nil
			x.compact(format.SrchCompactSorted, files)
		}
		x.search(0x1234567890*uint64(round%7), 0, 1<<40, srch.MaxFound)
		x.search(0x1234567890, format.Ino(x.r.IntN(30000)), format.Ino(x.r.IntN(30000)), 1)
		x.search(0, 0, ^format.Ino(0), 1)
		for e := range x.odd {
			x.search(e.Hash, e.Ino, e.Ino, 1)
			break
		}
	}
	if x.n.CompactRemovedEntry == 0 || x.n.CompactEntry == 0 || x.n.CompactDirtyBlock == 0 ||
		x.n.CompactLogPage == 0 || x.stops < 2 {
		t.Errorf("counters %+v, %d merges stopped", x.n, x.stops/2)
	}
}

// TestEverythingCancels compacts files of pairs only: there is no file then.
func TestEverythingCancels(t *testing.T) {
	v := newVolume(t)
	var logs [2]format.SrchFile
	for i := range logs {
		var add []format.SrchEntry
		for n := range 9000 {
			add = append(add, format.SrchEntry{Hash: uint64(n) << 40, Ino: format.Ino(n), ID: 1})
		}
		must(t, srch.AppendLog(v.tx, &logs[i], add))
	}
	for _, flag := range []uint8{format.SrchCompactLog, format.SrchCompactSorted} {
		c := format.SrchCompact{Flags: flag, Nr: 2}
		c.In[0].File, c.In[1].File = logs[0], logs[1]
		done, err := srch.Compact(v.tx, &c, srch.CompactOptions{})
		must(t, err)
		if !done || c.Out != (format.SrchFile{}) {
			t.Errorf("flags %d: %v, %+v", flag, done, c.Out)
		}
	}
}

// TestProperty59_CompactionGoesOnFromTheLastStart makes a merge go on at the last offset at which
// an entry may start. Another implementation may have stopped there.
func TestProperty59_CompactionGoesOnFromTheLastStart(t *testing.T) {
	v := newVolume(t)
	var f format.SrchFile
	add := []format.SrchEntry{{Hash: 1 << 30}} // 2+4 bytes
	for len(add) < 1+4087 {
		e := add[len(add)-1]
		e.Hash += 1 << 49 // 7 bytes
		e.Ino += 1 << 52  // 7 bytes
		add = append(add, e)
	}
	add = append(add, format.SrchEntry{Hash: 1 << 62}, format.SrchEntry{Hash: 1 << 63})
	must(t, srch.AppendLog(v.tx, &f, add))
	for _, at := range []format.SrchInput{
		{Pos: format.SrchMaxStart}, {Pos: format.SrchMaxStart + 9}, {Blk: 1}, {Blk: 2},
	} {
		c := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 1}
		c.In[0] = at
		c.In[0].File = f
		done, err := srch.Compact(v.tx, &c, srch.CompactOptions{})
		must(t, err)
		want := map[format.SrchInput]int{{Pos: format.SrchMaxStart}: 2, {Blk: 2}: 0}
		n, ok := want[at]
		if !ok {
			n = 1
		}
		if !done || int(c.Out.Entries) != n || n > 0 && !slices.Equal(entries(t, v.c, &c.Out), add[len(add)-n:]) {
			t.Errorf("from %d.%d: %v, %+v", at.Blk, at.Pos, done, c.Out)
		}
	}
	c := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 1}
	c.In[0] = format.SrchInput{File: f, Pos: 7}
	var ce *format.CorruptError
	if _, err := srch.Compact(v.tx, &c, srch.CompactOptions{}); !errors.As(err, &ce) {
		t.Errorf("from the middle of an entry: %v", err)
	}
}

// lastStarts counts the entries that start at the last offset at which one may.
func lastStarts(t *testing.T, v *volume, f *format.SrchFile) (n int) {
	must(t, srch.Blocks(v.c, f, func(ref format.BlockRef, level int) error {
		if level > 0 {
			return nil
		}
		b, err := v.c.Read(ref, srch.BlockKind)
		must(t, err)
		defer b.Release()
		var e format.SrchEntry
		for at, end := format.SrchHdrSize, format.SrchHdrSize+int(format.Overlay[format.SrchBlock](b.Bytes()).
			EntryBytes); at < end; {
			if at == format.SrchHdrSize+format.SrchMaxStart {
				n++
			}
			_, size, err := srch.DecodeEntry(b.Bytes()[at:end], &e)
			must(t, err)
			at += size
		}
		return nil
	}))
	return n
}

// TestProperty59_MergesStopBeforeThePaddedEntry pads a block of each of some files, and
// ends their merge where an input stands at the entry in question. The merge goes on from
// there, and no entry is lost or doubled.
func TestProperty59_MergesStopBeforeThePaddedEntry(t *testing.T) {
	v, r := newVolume(t), rand.New(rand.NewPCG(9, 0))
	once := func(n *int) func() bool {
		return func() bool { *n--; return *n == 0 }
	}
	merge, odd := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 3}, map[format.SrchEntry]bool{}
	for i := range merge.Nr {
		add := make([]format.SrchEntry, 20000)
		for n := range add {
			add[n] = format.SrchEntry{Hash: r.Uint64N(40000) << 48, Ino: format.Ino(r.Uint64N(2)), ID: 1}
			odd[add[n]] = !odd[add[n]]
		}
		c, armed := format.SrchCompact{Flags: format.SrchCompactLog, Nr: 1}, 1
		must(t, srch.AppendLog(v.tx, &c.In[0].File, add))
		_, err := srch.Compact(v.tx, &c, srch.CompactOptions{PadLogs: once(&armed)})
		must(t, err)
		if n := lastStarts(t, v, &c.Out); n != 1 {
			t.Fatalf("%d of %d blocks have an entry at the last offset", n, c.Out.Blocks)
		}
		merge.In[i].File = c.Out
	}
	stops := 0
	for done := false; !done; {
		armed := 1
		var err error
		done, err = srch.Compact(v.tx, &merge, srch.CompactOptions{StopMerge: once(&armed)})
		must(t, err)
		if armed == 1 {
			continue
		}
		at := slices.IndexFunc(merge.In[:], func(in format.SrchInput) bool { return in.Pos == format.SrchMaxStart })
		if done || at < 0 {
			t.Fatalf("stopped at %+v", merge.In)
		}
		stops++
	}
	var want []format.SrchEntry
	for e, is := range odd {
		if is {
			want = append(want, e)
		}
	}
	slices.SortFunc(want, func(a, b format.SrchEntry) int { return srch.Compare(&a, &b) })
	check(t, v.c, &merge.Out, want)
	if stops == 0 || stops > int(merge.Nr) {
		t.Errorf("stopped %d times", stops)
	}
}

// TestEmptyBlocks searches and merges a file with empty data blocks that have stale
// bounds, as other implementations write them. See doc/reference/format.md#sorted-files.
func TestEmptyBlocks(t *testing.T) {
	v := newVolume(t)
	var f format.SrchFile
	var want []format.SrchEntry
	for n := range 9 {
		var add []format.SrchEntry
		for i := range 5000 {
			add = append(add, format.SrchEntry{Hash: uint64(n)<<56 | uint64(i)<<30, Ino: format.Ino(i * 12345), ID: 1})
		}
		must(t, srch.AppendLog(v.tx, &f, add))
		want = append(want, add...)
	}
	n := 0
	must(t, srch.Blocks(v.c, &f, func(ref format.BlockRef, level int) error {
		if level > 0 {
			return nil
		}
		if n++; n%3 == 2 || n == 4 {
			return nil
		}
		b, err := v.c.Read(ref, srch.BlockKind)
		must(t, err)
		defer b.Release()
		h := format.Overlay[format.SrchBlock](b.Bytes())
		want = slices.DeleteFunc(want, func(e format.SrchEntry) bool {
			return srch.Compare(&e, &h.First) >= 0 && srch.Compare(&e, &h.Last) <= 0
		})
		f.Entries -= uint64(h.EntryNr)
		h.EntryNr, h.EntryBytes, h.Last = 0, 0, format.SrchEntry{}
		return nil
	}))
	if len(want) == 0 || n < 5 {
		t.Fatalf("%d entries in %d blocks", len(want), n)
	}
	for _, e := range want[:len(want):len(want)] {
		if e.Hash>>30%97 != 0 {
			continue
		}
		s := srch.NewSearch(v.c, e.Hash, 0, ^format.Ino(0), 1)
		must(t, s.Sorted(&f))
		if inos, _ := s.Found(); !slices.Equal(inos, []format.Ino{e.Ino}) {
			t.Fatalf("search for %v: %v", e, inos)
		}
	}
	c := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 1}
	c.In[0].File = f
	_, err := srch.Compact(v.tx, &c, srch.CompactOptions{})
	must(t, err)
	check(t, v.c, &c.Out, want)
}

// TestSearchContinues has so many pairs in the range that nothing is left of it.
func TestSearchContinues(t *testing.T) {
	v := newVolume(t)
	var f [2]format.SrchFile
	var add []format.SrchEntry
	for n := range 20000 {
		add = append(add, format.SrchEntry{Hash: 7, Ino: 5, ID: uint64(n)})
	}
	must(t, srch.AppendLog(v.tx, &f[0], add))
	must(t, srch.AppendLog(v.tx, &f[1], add[:len(add)-1]))
	s := srch.NewSearch(v.c, 7, 0, 100, 1)
	for try := 1; ; try++ {
		must(t, cmp.Or(s.Log(&f[0]), s.Log(&f[1])))
		inos, cut := s.Found()
		if len(inos) > 0 || !cut {
			if try == 1 || cut || !slices.Equal(inos, []format.Ino{5}) {
				t.Errorf("after %d searches: %v, %v", try, inos, cut)
			}
			return
		}
		s.Continue()
	}
}

// TestCompactFailures has no room, no time, or files that are not what they should be.
func TestCompactFailures(t *testing.T) {
	v := newVolume(t)
	var f format.SrchFile
	must(t, srch.AppendLog(v.tx, &f, []format.SrchEntry{{Hash: 2}, {Hash: 1}, {Hash: 3}}))
	c := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 1}
	c.In[0].File = f
	var ce *format.CorruptError
	if _, err := srch.Compact(v.tx, new(c), srch.CompactOptions{}); !errors.As(err, &ce) {
		t.Errorf("an unsorted file: %v", err)
	}
	c.Flags = format.SrchCompactLog
	stop := errors.New("stop")
	if _, err := srch.Compact(v.tx, new(c), srch.CompactOptions{Pause: func() error { return stop }}); !errors.Is(err,
		stop) {
		t.Errorf("interrupted: %v", err)
	}
	if _, err := srch.Compact(v.tx, new(format.SrchCompact{ID: 5}), srch.CompactOptions{}); !errors.As(err, &ce) {
		t.Errorf("without a phase: %v", err)
	}
	for avail := 1; avail > 0; {
		_, err := v.pair.AllocBlock()
		must(t, err)
		avail, _ = v.pair.Room()
	}
	if _, err := srch.Compact(v.tx, new(c), srch.CompactOptions{}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("without room: %v", err)
	}
}

// TestTriggersOnSmallFiles pads files that cannot reach the last offset, and stops their merge.
func TestTriggersOnSmallFiles(t *testing.T) {
	v, asked := newVolume(t), 0
	yes := func() bool { asked++; return true }
	merge := format.SrchCompact{Flags: format.SrchCompactSorted, Nr: 2}
	var all []format.SrchEntry
	for i := range merge.Nr {
		add := []format.SrchEntry{{Hash: uint64(i), Ino: 1}, {Hash: uint64(i), Ino: 2}, {Hash: uint64(i), Ino: 3}}
		all = append(all, add...)
		c := format.SrchCompact{Flags: format.SrchCompactLog, Nr: 1}
		must(t, srch.AppendLog(v.tx, &c.In[0].File, add))
		_, err := srch.Compact(v.tx, &c, srch.CompactOptions{PadLogs: yes})
		must(t, err)
		check(t, v.c, &c.Out, add)
		merge.In[i].File = c.Out
	}
	pieces := 0
	for done := false; !done; pieces++ {
		var err error
		done, err = srch.Compact(v.tx, &merge, srch.CompactOptions{StopMerge: yes})
		must(t, err)
	}
	check(t, v.c, &merge.Out, all)
	if asked != 4 || pieces != 3 {
		t.Errorf("the triggers fired %d times, and the merge took %d pieces", asked, pieces)
	}
}

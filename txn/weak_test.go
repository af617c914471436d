// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
)

// merging is a volume whose log trees are written and merged step by step, each
// step being one commit of the server, and what readers must find at any time.
type merging struct {
	t    testing.TB
	r    *rand.Rand
	s    *testServer
	weak *txn.Weak

	totals map[format.Key]format.Totl
	index  map[format.Key]bool
	xattrs []xattr // whose values the totals add up

	logs      []*format.LogTrees // all items of logs_root
	status    *format.MergeStatus
	ranges    []format.MergeRange
	requests  []format.MergeRequest
	completes []format.MergeComplete
}

type xattr struct {
	key   format.Key
	value uint64
}

const mergingMounts = 3

func newMerging(t testing.TB, seed uint64) *merging {
	t.Logf("seed %d", seed)
	d := newDisks(t)
	m := &merging{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), s: openServer(t, d.meta), totals: map[format.Key]format.Totl{},
		index: map[format.Key]bool{}, weak: txn.NewWeak(block.NewCache(d.meta, block.CacheOptions{Fsid: testFsid})),
	}
	for rid := range mergingMounts {
		m.logs = append(m.logs, &format.LogTrees{Rid: format.Rid(rid + 1), Nr: 1})
	}
	return m
}

func (m *merging) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// commit stores all server items as they are now.
func (m *merging) commit() {
	m.t.Helper()
	tree, n := &m.s.tree, &m.s.next
	logs := &format.BtreeRoot{}
	for _, lt := range m.logs {
		k := format.KeyLogTrees(lt.Rid, lt.Nr)
		m.must(tree.Force(logs, &k, format.Bytes(lt)))
	}
	merge := &format.BtreeRoot{}
	put := func(k format.Key, val []byte) { m.t.Helper(); m.must(tree.Insert(merge, &k, val)) }
	if m.status != nil {
		put(format.KeyMergeStatus(), format.Bytes(m.status))
	}
	for i := range m.ranges {
		put(format.KeyMergeRange(m.ranges[i].Start), format.Bytes(&m.ranges[i]))
	}
	for i := range m.requests {
		put(format.KeyMergeRequest(7, m.requests[i].Seq), format.Bytes(&m.requests[i]))
	}
	for i := range m.completes {
		put(format.KeyMergeComplete(m.completes[i].Seq), format.Bytes(&m.completes[i]))
	}
	n.LogsRoot, n.LogMerge = *logs, *merge
	m.must(m.s.commit())
}

func (m *merging) seq() uint64 { return m.s.seq.Add(1) }

// item is a change that a mount writes to its log tree.
func (m *merging) item() btree.Item {
	it := btree.Item{Seq: m.seq()}
	if m.r.IntN(3) == 0 {
		it.Key = format.KeyXattrIndex(uint8(m.r.IntN(3)), uint64(m.r.IntN(5)), format.Ino(m.r.IntN(3)), 0)
		if m.index[it.Key] = m.r.IntN(2) == 0; !m.index[it.Key] {
			delete(m.index, it.Key)
			it.Flags = format.ItemFlagDeletion
		}
		return it
	}
	var d format.Totl
	if n := len(m.xattrs); n > 0 && m.r.IntN(2) == 0 {
		i := m.r.IntN(n)
		x := &m.xattrs[i]
		it.Key, d.Total = x.key, -x.value
		if m.r.IntN(3) == 0 { // replaced
			x.value = m.r.Uint64N(5)
			d.Total += x.value
		} else {
			d.Count--
			m.xattrs = slices.Delete(m.xattrs, i, i+1)
		}
	} else {
		x := xattr{format.KeyTotl(uint64(m.r.IntN(3)), uint64(m.r.IntN(2)), uint64(m.r.IntN(4))), m.r.Uint64N(5)}
		m.xattrs = append(m.xattrs, x)
		it.Key, d = x.key, format.Totl{Total: x.value, Count: 1}
	}
	it.Val = bytes.Clone(format.Bytes(&d))
	sum := m.totals[it.Key]
	sum.Total += d.Total
	sum.Count += d.Count
	if m.totals[it.Key] = sum; sum == (format.Totl{}) {
		delete(m.totals, it.Key)
	}
	return it
}

// write commits a few changes of one mount.
func (m *merging) write() {
	open := slices.DeleteFunc(slices.Clone(m.logs), func(lt *format.LogTrees) bool { return lt.Flags != 0 })
	lt := open[m.r.IntN(len(open))]
	for range 1 + m.r.IntN(4) {
		it, once := m.item(), true
		_, err := m.s.tree.PutItems(&lt.ItemRoot, func() (*btree.Item, bool) {
			defer func() { once = false }()
			return &it, once
		})
		m.must(err)
	}
}

// finalize ends the open log tree of a mount.
func (m *merging) finalize(lt *format.LogTrees) {
	lt.Flags, lt.FinalizeSeq = format.LogTreesFinalized, m.seq()
	m.logs = append(m.logs, &format.LogTrees{Rid: lt.Rid, Nr: lt.Nr + 1})
}

// start finalizes all log trees and, most of the time, begins to merge them.
func (m *merging) start() {
	for _, lt := range slices.Clone(m.logs) {
		if lt.Flags == 0 {
			m.finalize(lt)
		}
	}
	if m.r.IntN(4) > 0 {
		m.status = &format.MergeStatus{Seq: m.seq()}
		m.ranges = []format.MergeRange{{End: format.KeyMax}}
	}
}

func (m *merging) isInput(lt *format.LogTrees) bool {
	return lt.Flags != 0 && m.status != nil && lt.FinalizeSeq < m.status.Seq
}

// inputs are the merged input items of a range. See doc/reference/format.md#log-merges.
func (m *merging) inputs(start, end format.Key) []btree.Item {
	all := map[format.Key]btree.Item{}
	for _, lt := range m.logs {
		if !m.isInput(lt) {
			continue
		}
		m.must(btree.Walk(m.s.cache, &lt.ItemRoot, &start, &end, func(it *btree.Item) error {
			x := *it
			x.Val = bytes.Clone(it.Val)
			old, dup := all[it.Key]
			if dup && it.Key.Zone == format.ZoneTotl {
				a, _ := format.Load[format.Totl](old.Val)
				b, _ := format.Load[format.Totl](x.Val)
				x.Val = bytes.Clone(format.Bytes(&format.Totl{Total: a.Total + b.Total, Count: a.Count + b.Count}))
				x.Seq = max(x.Seq, old.Seq)
			} else if dup && old.Seq > x.Seq {
				x = old
			}
			all[it.Key] = x
			return nil
		}))
	}
	list := slices.Collect(maps.Values(all))
	list = slices.DeleteFunc(list, func(it btree.Item) bool {
		return it.Key.Zone == format.ZoneTotl && !slices.ContainsFunc(it.Val, func(b byte) bool { return b != 0 })
	})
	slices.SortFunc(list, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	return list
}

// request hands out a part of a range.
func (m *merging) request() {
	i := m.r.IntN(len(m.ranges))
	r := m.ranges[i]
	m.ranges = slices.Delete(m.ranges, i, i+1)
	in := m.inputs(r.Start, r.End)
	if len(in) == 0 {
		return
	}
	q := format.MergeRequest{Start: in[0].Key, End: r.End, Seq: m.seq()}
	if m.r.IntN(3) > 0 {
		q.End = in[m.r.IntN(len(in))].Key
	}
	if q.End.Less(&r.End) {
		m.ranges = append(m.ranges, format.MergeRange{Start: q.End.Inc(), End: r.End})
	}
	m.requests = append(m.requests, q)
}

// complete takes the result of a request, which may have stopped early.
func (m *merging) complete() {
	i := m.r.IntN(len(m.requests))
	q := m.requests[i]
	m.requests = slices.Delete(m.requests, i, i+1)
	c := format.MergeComplete{Start: q.Start, End: q.End, Seq: q.Seq}
	c.MetaFreed.Ref = format.BlockRef{Blkno: 100, Seq: 1}
	if in := m.inputs(q.Start, q.End); m.r.IntN(3) == 0 {
		c.Remain, c.Flags = in[m.r.IntN(len(in))].Key, format.MergeCompleteRemain
	}
	m.completes = append(m.completes, c)
}

// splice brings a result to fs_root, takes its lists, or ends one for which both
// was done.
func (m *merging) splice() {
	i := slices.IndexFunc(m.completes, func(c format.MergeComplete) bool { return c.Root == m.s.next.FSRoot })
	if i < 0 {
		i = m.r.IntN(len(m.completes))
	}
	c := &m.completes[i]
	switch {
	case c.MetaFreed.Ref.IsNull():
		if c.Flags != 0 {
			m.ranges = append(m.ranges, format.MergeRange{Start: c.Remain, End: c.End})
		}
		m.completes = slices.Delete(m.completes, i, i+1)
	case c.Root == m.s.next.FSRoot:
		c.MetaFreed = format.AllocList{}
	default:
		m.merge(c)
		if c.Root = m.s.next.FSRoot; m.r.IntN(2) == 0 {
			c.MetaFreed = format.AllocList{} // in the same commit
		}
	}
}

// merge applies the inputs of a completion to fs_root.
func (m *merging) merge(c *format.MergeComplete) {
	in := m.inputs(c.Start, c.End)
	if c.Flags != 0 {
		in = slices.DeleteFunc(in, func(it btree.Item) bool { return !it.Key.Less(&c.Remain) })
	}
	n := 0
	_, _, err := m.s.tree.MergeItems(&m.s.next.FSRoot, btree.MergeOptions{}, func() (*btree.Item, bool) {
		if n++; n > len(in) {
			return nil, false
		}
		return &in[n-1], true
	})
	m.must(err)
}

// end deletes one of the inputs, and the status after the last.
func (m *merging) end() {
	var inputs []int
	for i, lt := range m.logs {
		if m.isInput(lt) {
			inputs = append(inputs, i)
		}
	}
	if len(inputs) == 0 {
		m.status = nil
		return
	}
	i := inputs[m.r.IntN(len(inputs))]
	m.logs = slices.Delete(m.logs, i, i+1)
}

// step does anything that may happen next, and says what it was.
func (m *merging) step() string {
	type action struct {
		name string
		can  bool
		do   func()
	}
	all := []action{
		{"write", true, m.write},
		{"finalize", len(m.logs) < 12, func() {
			if lt := m.logs[len(m.logs)-1]; lt.Flags == 0 {
				m.finalize(lt)
			}
		}},
		{"start", m.status == nil, m.start},
		{"request", len(m.ranges) > 0, m.request},
		{"complete", len(m.requests) > 0, m.complete},
		{"splice", len(m.completes) > 0, m.splice},
		{"end", m.status != nil && len(m.ranges)+len(m.requests)+len(m.completes) == 0, m.end},
	}
	all = slices.DeleteFunc(all, func(a action) bool { return !a.can })
	a := all[m.r.IntN(len(all))]
	a.do()
	return a.name
}

// read reads a whole zone, or from a key on, in pieces.
func (m *merging) read(from format.Key, piece int) (list []txn.WeakItem) {
	m.t.Helper()
	to := format.Key{Zone: from.Zone + 1}.Dec()
	out := make([]txn.WeakItem, piece)
	for {
		n, err := m.weak.Read(&from, &to, out)
		m.must(err)
		list = append(list, out[:n]...)
		if n < piece {
			return list
		}
		from = list[len(list)-1].Key.Inc()
	}
}

// check compares all that readers find with what is true.
func (m *merging) check(after string) {
	m.t.Helper()
	m.weak.Drop()
	totals, index := map[format.Key]format.Totl{}, map[format.Key]bool{}
	for _, it := range m.read(format.Key{Zone: format.ZoneTotl}, 1+m.r.IntN(30)) {
		totals[it.Key] = it.Totl
	}
	for _, it := range m.read(format.Key{Zone: format.ZoneXattrIndex}, 1+m.r.IntN(30)) {
		index[it.Key] = true
	}
	if !maps.Equal(m.totals, totals) || !maps.Equal(m.index, index) {
		d := cmp.Diff(m.totals, totals) + cmp.Diff(m.index, index)
		m.t.Fatalf("after %s with merge %+v, ranges %v, %d requests, completions %+v: %s", after, m.status, m.ranges,
			len(m.requests), m.completes, d)
	}
}

// TestProperty52_TotalsAreExactDuringMerges reads totals and index in all states of log merges,
// those included in which only some inputs of a merge are deleted.
func TestProperty52_TotalsAreExactDuringMerges(t *testing.T) {
	m := newMerging(t, testenv.Seed(t))
	did := map[string]int{}
	for range 600 {
		step := m.step()
		did[step]++
		m.commit()
		m.check(step)
	}
	t.Log(did)
	if did["end"] < 10 {
		t.Errorf("too few merges: %v", did)
	}
}

// fill puts n totals a.0.0, every step-th from a on, in a tree.
func (m *merging) fill(root *format.BtreeRoot, a uint64, n, step int) {
	val := bytes.Clone(format.Bytes(&format.Totl{Total: 1, Count: 1}))
	i, seq := 0, m.seq()
	_, err := m.s.tree.PutItems(root, func() (*btree.Item, bool) {
		it := &btree.Item{Key: format.KeyTotl(a+uint64(i*step), 0, 0), Seq: seq, Val: val}
		i++
		return it, i <= n
	})
	m.must(err)
}

// TestWeakMany reads more totals than are merged at once, with trees whose
// keys are the same, apart and interleaved.
func TestWeakMany(t *testing.T) {
	m := newMerging(t, testenv.Seed(t))
	m.fill(&m.s.next.FSRoot, 0, 20000, 3)
	m.fill(&m.logs[0].ItemRoot, 1, 9000, 6)
	m.fill(&m.logs[1].ItemRoot, 0, 10000, 6)
	m.fill(&m.logs[2].ItemRoot, 100000, 5000, 1)
	m.commit()
	for _, piece := range []int{1000, 4096, 5000, 100000} {
		list := m.read(format.KeyTotl(0, 0, 0), piece)
		if len(list) != 20000+9000+5000 {
			t.Fatalf("%d totals in pieces of %d", len(list), piece)
		}
		for i, it := range list {
			a := it.Key.First
			want := uint64(1)
			if a%6 == 0 && a < 60000 {
				want = 2
			}
			if it.Totl != (format.Totl{Total: want, Count: want}) || i > 0 && list[i-1].Key.First >= a {
				t.Fatalf("item %d of %d: %+v", i, piece, it)
			}
		}
	}
	var one [1]txn.WeakItem
	for a, want := range map[uint64]int{6: 1, 1: 1, 2: 0, 100001: 1} {
		k := format.KeyTotl(a, 0, 0)
		if n, err := m.weak.Read(&k, &k, one[:]); n != want || err != nil {
			t.Errorf("total %d: %d %v", a, n, err)
		}
	}
}

// TestWeakAge checks that a state is used for 5 s, and not longer.
func TestWeakAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMerging(t, 1)
		count := func() int { return len(m.read(format.KeyTotl(0, 0, 0), 100)) }
		m.fill(&m.logs[0].ItemRoot, 0, 10, 1)
		m.commit()
		if n := count(); n != 10 {
			t.Fatal(n)
		}
		m.fill(&m.logs[1].ItemRoot, 20, 10, 1)
		m.commit()
		time.Sleep(3 * time.Second)
		if n := count(); n != 10 {
			t.Errorf("%d totals after 3 s", n)
		}
		time.Sleep(time.Second)
		if n := count(); n != 20 || m.weak.Metrics().Views != 2 {
			t.Errorf("%d totals after 4 s, %+v", n, m.weak.Metrics())
		}
	})
}

// TestWeakStale uses a state whose blocks have been written again since, and
// then one that is damaged.
func TestWeakStale(t *testing.T) {
	m := newMerging(t, 1)
	m.fill(&m.logs[0].ItemRoot, 0, 20000, 1)
	m.commit()
	k := format.KeyTotl(0, 0, 0)
	var out [20000]txn.WeakItem
	if n, err := m.weak.Read(&k, &k, out[:1]); n != 1 || err != nil { // only its leaf is cached
		t.Fatal(n, err)
	}
	var leaves []format.Blkno
	m.must(btreetest.Blocks(m.s.cache, &m.logs[0].ItemRoot, func(ref format.BlockRef, level int) error {
		if level == 0 {
			leaves = append(leaves, ref.Blkno)
		}
		return nil
	}))
	m.logs[0].ItemRoot = format.BtreeRoot{}
	m.fill(&m.logs[0].ItemRoot, 5, 20000, 1)
	m.commit()
	disk := m.s.cache.Device()
	buf := block.AlignedBuf(format.LargeSize)
	defer block.FreeBuf(buf)
	for _, b := range leaves[1:] {
		m.must(block.WriteAt(disk, buf, int64(b)<<format.LargeShift))
	}
	if got := m.read(k, len(out)); len(got) != 20000 || got[0].Key.First != 5 || m.weak.Metrics().Stale != 1 {
		t.Errorf("%d totals, %+v", len(got), m.weak.Metrics())
	}

	weak := txn.NewWeak(block.NewCache(disk, block.CacheOptions{Fsid: testFsid}))
	m.must(block.WriteAt(disk, buf, int64(m.logs[0].ItemRoot.Ref.Blkno)<<format.LargeShift))
	to := format.KeyTotl(9, 9, 9)
	if n, err := weak.Read(&k, &to, out[:]); n != 0 || !errors.Is(err, syscall.EIO) {
		t.Errorf("damaged: %d %v", n, err)
	}
	if damaged, stale := weak.Metrics().Corrupt, m.weak.Metrics().Corrupt; damaged != 1 || stale != 0 {
		t.Errorf("%d reads of a damaged block and %d of a stale one count as corrupt, want 1 and 0", damaged, stale)
	}
}

// BenchmarkWeakTotals reads a million totals, of which a part is changed in each
// of three log trees, in the pieces that an ioctl reads. One op is one total.
func BenchmarkWeakTotals(b *testing.B) {
	m := newMerging(b, 1)
	const nr = 1000000
	for i := range uint64(4) { // one commit has not so many blocks
		m.fill(&m.s.next.FSRoot, i*nr/4, nr/4, 1)
		m.commit()
	}
	for i, lt := range m.logs {
		m.fill(&lt.ItemRoot, uint64(i), nr/10, 10)
	}
	m.commit()
	out := make([]txn.WeakItem, 4096)
	from, to := format.KeyTotl(0, 0, 0), format.Key{Zone: format.ZoneTotl + 1}.Dec()
	first, left := from, 0
	b.ReportAllocs()
	for b.Loop() {
		if left--; left > 0 {
			continue
		}
		n, err := m.weak.Read(&from, &to, out)
		m.must(err)
		if left = n; n < len(out) {
			from = first
			continue
		}
		from = out[n-1].Key.Inc()
	}
}

// BenchmarkWeakTotal looks one total up, as a check of a quota does.
func BenchmarkWeakTotal(b *testing.B) {
	m := newMerging(b, 1)
	m.fill(&m.s.next.FSRoot, 0, 100000, 1)
	for _, lt := range m.logs {
		m.fill(&lt.ItemRoot, 0, 1000, 100)
	}
	m.commit()
	var out [1]txn.WeakItem
	b.ReportAllocs()
	for i := uint64(0); b.Loop(); i++ {
		k := format.KeyTotl(i%100000, 0, 0)
		if n, err := m.weak.Read(&k, &k, out[:]); n != 1 || err != nil {
			b.Fatal(n, err)
		}
	}
}

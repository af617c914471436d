// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/txn"
)

// forest is what the items of a volume are: the digest of the newest value of each
// key, deletions left out, and the totals. See doc/reference/format.md#item-versions.
type forest map[format.Key]string

// digest is short for a long value.
func digest(val []byte) []byte {
	if len(val) <= 16 {
		return val
	}
	return binary.LittleEndian.AppendUint32(nil, crc32.ChecksumIEEE(val))
}

// newest puts a version of an item if it is the newest so far.
type versions map[format.Key]btree.Item

func (m versions) add(it *btree.Item) {
	old, ok := m[it.Key]
	if ok && it.Key.Zone == format.ZoneTotl {
		sum, _ := format.Load[format.Totl](old.Val)
		d, _ := format.Load[format.Totl](it.Val)
		sum.Total, sum.Count = sum.Total+d.Total, sum.Count+d.Count
		m[it.Key] = btree.Item{Key: it.Key, Seq: max(old.Seq, it.Seq), Val: slices.Clone(format.Bytes(&sum))}
		return
	}
	if !ok || it.Seq > old.Seq {
		n := *it
		n.Val = slices.Clone(it.Val)
		m[it.Key] = n
	}
}

func (m versions) total(key format.Key) (sum format.Totl, seq uint64, ok bool) {
	it, ok := m[key]
	sum, _ = format.Load[format.Totl](it.Val)
	return sum, it.Seq, ok
}

// readForest reads what the volume's last super says.
func readForest(t testing.TB, c *block.Cache, sup *format.Super) forest {
	t.Helper()
	var merge uint64
	key := format.KeyMergeStatus()
	if it, err := btree.Lookup(c, &sup.LogMerge, &key, nil); err == nil {
		st, _ := format.Load[format.MergeStatus](it.Val)
		merge = st.Seq
	}
	all := versions{} // but the totals, for which it matters in which tree they are
	read := func(totals versions, root *format.BtreeRoot) {
		var from format.Key
		must(t, btree.Walk(c, root, &from, &format.KeyMax, func(it *btree.Item) error {
			it.Val = digest(it.Val)
			if it.Key.Zone == format.ZoneTotl {
				totals.add(it)
			} else {
				all.add(it)
			}
			return nil
		}))
	}
	fs, inputs, logs := versions{}, versions{}, versions{}
	read(fs, &sup.FSRoot)
	var from format.Key
	must(t, btree.Walk(c, &sup.LogsRoot, &from, &format.KeyMax, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		// Without a merge nothing of any log tree is in fs_root, so final trees count as
		// open ones do: a difference in one may belong to one in the other.
		if lt.Flags&format.LogTreesFinalized != 0 && lt.FinalizeSeq < merge {
			read(inputs, &lt.ItemRoot)
		} else {
			read(logs, &lt.ItemRoot)
		}
		return nil
	}))
	f := make(forest, len(all))
	for _, m := range []versions{fs, inputs, logs} {
		for key := range m {
			sum, seq, ok := fs.total(key)
			in, inSeq, _ := inputs.total(key)
			if ok && inSeq > seq || !ok && int64(in.Count) > 0 {
				sum.Total, sum.Count = sum.Total+in.Total, sum.Count+in.Count
			}
			more, _, _ := logs.total(key)
			sum.Total, sum.Count = sum.Total+more.Total, sum.Count+more.Count
			f.setTotal(key, sum)
		}
	}
	for key, it := range all {
		if !it.Deletion() {
			f[key] = string(it.Val)
		}
	}
	return f
}

// forest reads the volume's items.
func (v *volume) forest() forest {
	v.t.Helper()
	return readForest(v.t, v.newCache(), v.readSuper())
}

func (f forest) setTotal(key format.Key, sum format.Totl) {
	if sum == (format.Totl{}) {
		delete(f, key)
		return
	}
	f[key] = string(format.Bytes(&sum))
}

// same compares with what should be there.
func (f forest) same(t testing.TB, want forest) {
	t.Helper()
	if len(f) != len(want) {
		t.Errorf("%d items, want %d", len(f), len(want))
	}
	bad := 0
	for key, val := range want {
		if got, ok := f[key]; !ok || got != val {
			if bad++; bad < 5 {
				t.Errorf("%v: %d bytes %.20x (%v), want %d bytes %.20x", key, len(got), got, ok, len(val), val)
			}
		}
	}
	if !t.Failed() {
		return
	}
	for key := range f {
		if _, ok := want[key]; !ok {
			if bad++; bad < 10 {
				t.Errorf("%v should not be there", key)
			}
		}
	}
	t.FailNow()
}

// checkMerge checks the volume's structure with a reader of its own, and its
// items against want.
func (v *volume) checkMerge(want forest) *format.Super {
	t := v.t
	t.Helper()
	v.check(23)
	sup := v.readSuper()
	readForest(t, v.newCache(), sup).same(t, want)
	return sup
}

// writer changes random items of a world.
type writer struct {
	v     *volume
	r     *rand.Rand
	keys  int
	size  int // of values, at most
	want  forest
	count uint64 // inodes that were made
}

// transaction changes n items in the open transaction of the mount and commits it.
func (w *writer) transaction(m *mount, n int) {
	t := m.t
	t.Helper()
	list := w.items(m.lt.GetTransSeq, n)
	must(t, m.put(list...))
	m.lt.InodeCountDelta += 3
	w.count += 3
	must(t, m.commit(t.Context(), 1))
	w.wrote(list)
}

// items makes changes of at most n items, in order.
func (w *writer) items(seq uint64, n int) []btree.Item {
	list := make([]btree.Item, n)
	for i := range list {
		list[i] = w.item(seq)
	}
	slices.SortFunc(list, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	return slices.CompactFunc(list, func(a, b btree.Item) bool { return a.Key == b.Key })
}

// wrote notes what has become durable.
func (w *writer) wrote(items []btree.Item) {
	for _, it := range items {
		switch {
		case it.Key.Zone == format.ZoneTotl:
			sum, _ := format.Load[format.Totl]([]byte(w.want[it.Key]))
			d, _ := format.Load[format.Totl](it.Val)
			w.want.setTotal(it.Key, format.Totl{Total: sum.Total + d.Total, Count: sum.Count + d.Count})
		case it.Deletion():
			delete(w.want, it.Key)
		default:
			w.want[it.Key] = string(digest(it.Val))
		}
	}
}

// item makes a change: another value, a deletion, a difference of a total.
func (w *writer) item(seq uint64) btree.Item {
	n := uint64(w.r.IntN(w.keys))
	if n%8 == 0 {
		key := format.KeyTotl(1, n, 2)
		d := format.Totl{Total: n, Count: 1}
		if _, ok := w.want[key]; ok && w.r.IntN(2) == 0 {
			d = format.Totl{Total: -n, Count: ^uint64(0)}
		}
		return btree.Item{Key: key, Seq: seq, Val: slices.Clone(format.Bytes(&d))}
	}
	it := btree.Item{Key: w.key(n), Seq: seq}
	if w.r.IntN(8) == 0 {
		it.Flags = format.ItemFlagDeletion
		return it
	}
	it.Val = make([]byte, w.size-w.r.IntN(w.size/8))
	binary.LittleEndian.PutUint64(it.Val, w.r.Uint64())
	return it
}

func (w *writer) key(n uint64) format.Key { return itemKey(n) }

// itemKey is that of the second part of an xattr. The checker would parse the value of a first
// part, and describe what is wrong with each.
func itemKey(n uint64) format.Key { return format.KeyXattr(format.Ino(n), uint32(n), 1, 1) }

// bloom gives a log tree with items a bloom block that says that it may have everything.
func (m *mount) bloom() error {
	if m.lt.ItemRoot.Height == 0 || !m.lt.BloomRef.IsNull() {
		return nil
	}
	blkno, err := m.pair.AllocBlock()
	if err != nil {
		return err
	}
	b := m.w.New(blkno, txn.BloomKind)
	defer b.Release()
	fillBloom(b.Bytes())
	m.lt.BloomRef = b.Ref()
	return nil
}

func fillBloom(b []byte) {
	const bits = 523968
	binary.LittleEndian.PutUint64(b[32:], bits)
	copy(b[40:], bytes.Repeat([]byte{0xff}, bits/8))
}

// inputs reads the items of a merge request: of each key the newest version, or
// the sum.
func (m *mount) inputs(req *format.MergeRequest) ([]btree.Item, error) {
	all := versions{}
	from, to := format.KeyLogTrees(0, 0), format.KeyMax
	err := btree.Walk(m.c, &req.LogsRoot, &from, &to, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		if lt.Flags&format.LogTreesFinalized == 0 || lt.FinalizeSeq >= req.InputSeq {
			return nil
		}
		return btree.Walk(m.c, &lt.ItemRoot, &req.Start, &req.End, func(it *btree.Item) error {
			all.add(it)
			return nil
		})
	})
	list := make([]btree.Item, 0, len(all))
	for key, it := range all {
		if sum, _, _ := all.total(key); key.Zone != format.ZoneTotl || sum != (format.Totl{}) {
			list = append(list, it)
		}
	}
	slices.SortFunc(list, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	return list, err
}

// merge does the work of a request. It stops before a leaf now and then, one time
// in so many. See doc/reference/protocol.md#merge-work.
func (m *mount) merge(req *format.MergeRequest, r *rand.Rand, stop int) (format.MergeComplete, error) {
	comp := format.MergeComplete{Start: req.Start, End: req.End, Rid: req.Rid, Seq: req.Seq, Root: req.Root}
	items, err := m.inputs(req)
	if err != nil {
		return comp, err
	}
	w := m.c.NewWriter()
	pair := alloc.NewPair(m.c, w, req.MetaAvail, req.MetaFreed)
	defer pair.Close()
	tx := &btree.Tx{Cache: m.c, Writer: w, Alloc: pair}
	o := btree.MergeOptions{Subtree: req.Flags&format.MergeRequestSubtree != 0, Stop: func() bool {
		avail, freed := pair.Room()
		return min(avail, freed) < 10 || stop > 0 && r.IntN(stop) == 0
	}}
	i := 0
	remain, done, err := tx.MergeItems(&comp.Root, o, func() (*btree.Item, bool) {
		if i == len(items) {
			return nil, false
		}
		i++
		return &items[i-1], true
	})
	if err == nil {
		err = errors.Join(w.Write(), m.v.meta.Flush())
	}
	if err != nil {
		w.Discard()
		return comp, err
	}
	if !done {
		comp.Remain, comp.Flags = remain, format.MergeCompleteRemain
	}
	comp.MetaAvail, comp.MetaFreed = pair.Avail(), pair.Freed()
	return comp, nil
}

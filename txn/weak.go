// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

const (
	// weakLife is how old the state may be that Weak reads. It then has all that was durable 5 s
	// ago.
	weakLife = 5*time.Second - recordLife

	// Items that are merged at once, which bounds the memory of a read to about 1
	// MiB, and the fewest: some of them may cancel each other.
	weakMost, weakLeast = 4096, 64
)

// Weak reads totals and the xattr index. Mounts write these concurrently, so that no
// lock allows to read them. It needs neither lock nor server: it reads the trees of one
// super block and uses them for 4 s. So a result lacks the commits of the last seconds,
// and uncommitted changes of this mount. The blocks that it reads stay in the block
// cache; it caches no items itself.
//
// While a log merge runs, fs_root has the items of the merge's inputs for some keys and
// not yet for other keys. To count them once, Weak reads an input only in the ranges that
// the merge's own items list as not merged yet. Seqs and counts of items do not show
// that: some inputs may be deleted already, and a mount that has left may have changed a
// total that a remaining mount created.
// See doc/reference/semantics.md#weak-reads and doc/reference/format.md#log-merges.
type Weak struct {
	cache *block.Cache
	mu    syncs.Mutex // held over reads of the super and the lists of trees, which concurrent callers share
	last  *weakView   // guarded by mu

	views, stale, totals, corrupt atomic.Int64
}

// weakView is the trees of one super block. It is immutable.
type weakView struct {
	read  time.Time
	roots [3]format.BtreeRoot // fs_root, logs_root, log_merge
	trees []weakTree
}

// weakTree is a tree and where its items count: ranges that are ascending and apart.
type weakTree struct {
	root format.BtreeRoot
	in   []keyRange
}

// keyRange is an inclusive range.
type keyRange struct{ start, end pkey }

// WeakItem is an item that [Weak.Read] found.
type WeakItem struct {
	Key  format.Key
	Totl format.Totl // the value, if the item is a total
}

// NewWeak returns a reader of the volume on the cache's device.
func NewWeak(c *block.Cache) *Weak { return &Weak{cache: c} }

// WeakMetrics is a snapshot of the counters of a [Weak].
type WeakMetrics struct {
	Views   int64 // times that the trees were looked up in the super block
	Stale   int64 // reads that were repeated with newer trees
	Totals  int64 // items of totals read, of which there is one in each tree
	Corrupt int64 // reads that failed because a block stayed stale
}

// Metrics returns a snapshot.
func (w *Weak) Metrics() WeakMetrics {
	return WeakMetrics{Views: w.views.Load(), Stale: w.stale.Load(), Totals: w.totals.Load(), Corrupt: w.corrupt.Load()}
}

// Drop discards the current state: the next read sees all earlier commits.
func (w *Weak) Drop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = nil
}

// IsOutdated reports whether the next read takes a new state.
func (w *Weak) IsOutdated() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last == nil || time.Since(w.last.read) >= weakLife
}

// Read stores the items from one key to another, inclusive, in out, in order,
// and returns how many there were; less than len(out) if there are no more. Both
// keys must be of one zone, that of totals or that of the xattr index. All items are of
// one committed state. It blocks for the device only.
func (w *Weak) Read(from, to *format.Key, out []WeakItem) (int, error) {
	var old *weakView
	for {
		n := 0
		v, err := w.view(old)
		if err == nil {
			n, err = w.collect(v, from, to, out)
		}
		switch {
		case err == nil:
			return n, nil
		case v == nil || !errors.Is(err, syscall.ESTALE):
			return 0, fmt.Errorf("txn: read committed items from %v: %w", *from, err)
		case old != nil && old.roots == v.roots:
			w.corrupt.Add(1)
			return 0, fmt.Errorf("txn: read committed items from %v: %v, again with the same roots: %w",
				*from, err, syscall.EIO)
		}
		w.stale.Add(1)
		old = v
	}
}

// view returns a state that is new enough and is not old, whose blocks are gone. With an
// error of reading its lists it has only the roots.
func (w *Weak) view(old *weakView) (*weakView, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if v := w.last; v != nil && v != old && time.Since(v.read) < weakLife {
		return v, nil
	}
	w.last = nil
	now := time.Now()
	s, err := w.cache.ReadSuper()
	if err != nil {
		return nil, err
	}
	v := &weakView{read: now, roots: [...]format.BtreeRoot{s.FSRoot, s.LogsRoot, s.LogMerge}}
	if err := v.list(w.cache, s); err != nil {
		return v, err
	}
	w.views.Add(1)
	w.last = v
	return v, nil
}

// list finds the trees and where they count.
func (v *weakView) list(c *block.Cache, s *format.Super) error {
	merge, left, err := readMerge(c, s)
	if err != nil {
		return fmt.Errorf("log merge: %w", err)
	}
	everywhere := []keyRange{{pkeyMin, pkeyMax}}
	v.trees = append(v.trees, weakTree{s.FSRoot, everywhere})
	return walkLogTrees(c, &s.LogsRoot, func(lt *format.LogTrees) {
		t := weakTree{lt.ItemRoot, everywhere}
		if lt.MergeInput(merge) {
			t.in = left
		}
		v.trees = append(v.trees, t)
	})
}

// readMerge returns the seq of the running merge, 0 if there is none, and the
// ranges whose input is not yet in fs_root.
func readMerge(c *block.Cache, s *format.Super) (seq uint64, left []keyRange, err error) {
	add := func(start, end *format.Key) { left = append(left, keyRange{packKey(start), packKey(end)}) }
	root := &s.LogMerge
	err = btree.Walk(c, root, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
		ok := true
		switch it.Key.Zone {
		case format.ZoneMergeStatus:
			var st format.MergeStatus
			st, ok = format.Load[format.MergeStatus](it.Val)
			seq = st.Seq
		case format.ZoneMergeRange:
			var r format.MergeRange
			r, ok = format.Load[format.MergeRange](it.Val)
			add(&r.Start, &r.End)
		case format.ZoneMergeRequest:
			var r format.MergeRequest
			r, ok = format.Load[format.MergeRequest](it.Val)
			add(&r.Start, &r.End)
		case format.ZoneMergeComplete:
			var r format.MergeComplete
			r, ok = format.Load[format.MergeComplete](it.Val)
			spliced, err := isSpliced(c, &s.FSRoot, &r)
			switch {
			case err != nil:
				return err
			case !spliced:
				add(&r.Start, &r.End)
			case r.Flags&format.MergeCompleteRemain != 0:
				add(&r.Remain, &r.End)
			}
		}
		return checkLoaded(c, root, it, ok)
	})
	return seq, joinRanges(left), err
}

// isSpliced reports whether the result of a merge request is a part of fs_root. Its
// lists are taken afterwards, perhaps in a later commit; without them it is.
func isSpliced(c *block.Cache, fsRoot *format.BtreeRoot, r *format.MergeComplete) (bool, error) {
	if r.MetaAvail.Ref.IsNull() && r.MetaFreed.Ref.IsNull() {
		return true, nil
	}
	part, _, _, err := btree.Subtree(c, fsRoot, &r.Start)
	return part == r.Root, err
}

// checkLoaded makes an error of an item of a tree that could not be decoded.
func checkLoaded(c *block.Cache, root *format.BtreeRoot, it *btree.Item, ok bool) error {
	if ok {
		return nil
	}
	return &format.CorruptError{
		Device: c.Device().Name(), Blkno: root.Ref.Blkno,
		Reason: fmt.Sprintf("item %v of %d bytes, flags %#x", it.Key, len(it.Val), it.Flags),
	}
}

// joinRanges sorts ranges and makes one of those that overlap.
func joinRanges(list []keyRange) []keyRange {
	slices.SortFunc(list, func(a, b keyRange) int { return a.start.compare(&b.start) })
	out := list[:0]
	for _, r := range list {
		if n := len(out); n > 0 && !out[n-1].end.less(&r.start) {
			out[n-1].end = maxKey(out[n-1].end, r.end)
			continue
		}
		out = append(out, r)
	}
	return out
}

// collect is Read with one state.
func (w *Weak) collect(v *weakView, from, to *format.Key, out []WeakItem) (n int, err error) {
	end := packKey(to)
	m := newMerge(packKey(from), end)
	defer m.free()
	for {
		if err := w.next(v, m, min(max(len(out)-n, weakLeast), weakMost)); err != nil {
			return 0, err
		}
		_, last, items := m.result()
		for i := range items {
			if n == len(out) {
				return n, nil
			}
			o := &out[n]
			items[i].key.unpackTo(&o.Key)
			o.Totl, _ = format.Load[format.Totl](items[i].val)
			if o.Key.Zone != format.ZoneTotl || o.Totl != (format.Totl{}) {
				n++
			}
		}
		if n == len(out) || last == end {
			return n, nil
		}
		m.reset(last.inc(), end)
	}
}

// next merges the items of all trees in m's range. If there are more than most
// it ends the range after so many.
func (w *Weak) next(v *weakView, m *merge, most int) error {
	for i := range v.trees {
		t := &v.trees[i]
		m.run = m.run[:0]
		for _, r := range t.in {
			if err := m.walk(w.cache, &t.root, keyRange{maxKey(r.start, m.start), minKey(r.end, m.end)},
				most); err != nil {
				return err
			}
		}
		if m.start.zone() == format.ZoneTotl {
			w.totals.Add(int64(len(m.run)))
		}
		m.join()
		if len(m.items) > most {
			m.items = m.items[:most]
			m.end = m.items[most-1].key
		}
	}
	return nil
}

// errEnough ends a walk.
var errEnough = errors.New("txn: enough items")

// walk adds the items of a tree in a range to the run. When the run has most
// items the merge's range ends there.
func (m *merge) walk(c *block.Cache, root *format.BtreeRoot, r keyRange, most int) error {
	if r.end.less(&r.start) {
		return nil
	}
	from, to := r.start.unpack(), r.end.unpack()
	err := btree.Walk(c, root, &from, &to, func(it *btree.Item) error {
		if it.Key.Zone == format.ZoneTotl && (it.Deletion() || len(it.Val) != format.Size[format.Totl]()) {
			return checkLoaded(c, root, it, false)
		}
		m.add(it)
		if len(m.run) < most {
			return nil
		}
		m.end = m.run[most-1].key
		return errEnough
	})
	if err == errEnough {
		return nil
	}
	return err
}

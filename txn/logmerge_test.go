// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
)

// mergeWorld is a volume whose server hands out merge requests one at a time.
type mergeWorld struct {
	t testing.TB
	*testServer
	nr uint64 // of the newest log tree
}

func newMergeWorld(t testing.TB, meta block.Device) *mergeWorld {
	m := &mergeWorld{t: t, testServer: openServer(t, meta)}
	m.nr = uint64(len(m.logTrees(t)))
	return m
}

func (m *mergeWorld) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// fill puts items, which must be in order, into a tree and commits as often as that
// takes.
func (m *mergeWorld) fill(root *format.BtreeRoot, items []btree.Item) {
	m.t.Helper()
	for len(items) > 0 {
		_, err := m.tree.PutItems(root, func() (*btree.Item, bool) {
			if avail, freed := m.pair.Room(); min(avail, freed) < 4000 || len(items) == 0 {
				return nil, false
			}
			it := &items[0]
			items = items[1:]
			return it, true
		})
		m.must(err)
		m.must(m.commit())
	}
}

// addLog adds a final log tree.
func (m *mergeWorld) addLog(items []btree.Item) {
	m.t.Helper()
	m.nr++
	lt := format.LogTrees{Rid: 77, Nr: m.nr, Flags: format.LogTreesFinalized, FinalizeSeq: m.seq.Add(1)}
	for i := range items {
		lt.MaxItemSeq = max(lt.MaxItemSeq, items[i].Seq)
	}
	m.fill(&lt.ItemRoot, items)
	m.must(m.put(&lt))
	m.must(m.commit())
}

// request makes a request for the keys from start on, with so many blocks.
func (m *mergeWorld) request(start format.Key, blocks uint32) format.MergeRequest {
	m.t.Helper()
	sub, end, part, err := btree.Subtree(m.cache, &m.next.FSRoot, &start)
	m.must(err)
	req := format.MergeRequest{
		LogsRoot: m.super.LogsRoot, Root: sub, Start: start, End: end, InputSeq: m.seq.Add(1),
		Rid: 5, Seq: m.seq.Add(1),
	}
	if part {
		req.Flags = format.MergeRequestSubtree
	}
	m.must(alloc.FillList(&m.tree, &req.MetaAvail, &m.next.MetaAlloc[m.av], blocks, blocks))
	m.must(m.commit())
	return req
}

// inputs are the log trees that a request is about.
func (m *mergeWorld) inputs(req *format.MergeRequest) (roots []format.BtreeRoot) {
	for _, lt := range m.logTrees(m.t) {
		if lt.FinalizeSeq < req.InputSeq {
			roots = append(roots, lt.ItemRoot)
		}
	}
	return roots
}

// complete makes the result a part of the filesystem tree, as the server does, and
// returns the key from which the merge goes on.
func (m *mergeWorld) complete(req *format.MergeRequest, c *format.MergeComplete) format.Key {
	m.t.Helper()
	if c.Start != req.Start || c.End != req.End || c.Rid != req.Rid || c.Seq != req.Seq {
		m.t.Fatalf("completion %+v of %+v", c, req)
	}
	next := c.End.Inc()
	switch {
	case c.Flags&format.MergeCompleteError != 0:
		m.takeBack(&req.MetaAvail, &req.MetaFreed)
		m.must(m.commit())
		return req.Start
	case c.Flags&format.MergeCompleteRemain != 0:
		next = c.Remain
	}
	m.must(m.tree.Splice(&m.next.FSRoot, &c.Start, &c.Root))
	if next != (format.Key{}) {
		m.must(m.tree.Rebalance(&m.next.FSRoot, &next))
	}
	m.takeBack(&c.MetaAvail, &c.MetaFreed)
	m.must(m.commit())
	return next
}

func (m *mergeWorld) takeBack(lists ...*format.AllocList) {
	m.t.Helper()
	for _, l := range lists {
		m.must(alloc.SpliceList(&m.tree, &m.next.ServerMetaFreed[1-m.cur], l))
	}
}

// items returns all items of a tree, which it checks.
func (m *mergeWorld) items(root *format.BtreeRoot) contents {
	m.t.Helper()
	all := contents{}
	m.must(btreetest.Check(m.cache, root, btreetest.CheckOptions{Item: func(it *btree.Item) error {
		all[it.Key] = version{it.Seq, it.Flags, string(it.Val)}
		return nil
	}}))
	return all
}

// contents are the items of a tree.
type contents map[format.Key]version

type version struct {
	seq   uint64
	flags uint8
	val   string
}

func (c contents) sorted() []btree.Item {
	items := make([]btree.Item, 0, len(c))
	for k, v := range c {
		items = append(items, btree.Item{Key: k, Seq: v.seq, Flags: v.flags, Val: []byte(v.val)})
	}
	slices.SortFunc(items, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	return items
}

// add adds up two versions of a total.
func (v version) add(o version) version {
	a, _ := format.Load[format.Totl]([]byte(v.val))
	b, _ := format.Load[format.Totl]([]byte(o.val))
	sum := format.Totl{Total: a.Total + b.Total, Count: a.Count + b.Count}
	return version{seq: max(v.seq, o.seq), val: string(format.Bytes(&sum))}
}

func (v version) isZero() bool { return v.val == string(make([]byte, 16)) }

// merged is what a merge makes of a filesystem tree and log trees.
func merged(fs contents, logs []contents) contents {
	all := contents{}
	for _, log := range logs {
		for k, v := range log {
			old, ok := all[k]
			switch {
			case ok && k.Zone == format.ZoneTotl:
				all[k] = old.add(v)
			case !ok || v.seq > old.seq:
				all[k] = v
			}
		}
	}
	out := contents{}
	maps.Copy(out, fs)
	for k, v := range all {
		old, ok := out[k]
		if k.Zone == format.ZoneTotl {
			if v.isZero() {
				continue
			}
			if ok {
				v.val = old.add(v).val
			}
		}
		if v.flags != 0 || k.Zone == format.ZoneTotl && v.isZero() {
			delete(out, k)
		} else {
			out[k] = v
		}
	}
	return out
}

func (c contents) differs(o contents) string {
	for k, v := range c {
		if w, ok := o[k]; !ok || v != w {
			return fmt.Sprintf("%v is %+v (%v), want %+v", k, w, ok, v)
		}
	}
	if len(c) != len(o) {
		return fmt.Sprintf("%d items, want %d", len(o), len(c))
	}
	return ""
}

// randomLog returns the items of a log tree: new versions of a part of the keys, each
// of another seq than in any other tree.
func randomLog(r *rand.Rand, keys, nr, seq uint64, valLen int) contents {
	log := contents{}
	for range nr {
		n := r.Uint64N(keys)
		k, v := format.KeyInode(format.Ino(n)), version{
			seq: seq + r.Uint64N(20)*8, val: string(make([]byte, r.IntN(valLen+1))),
		}
		switch {
		case n%16 == 0:
			k = format.KeyTotl(n%5, 1, n%64)
			v.val = string(format.Bytes(&format.Totl{Total: r.Uint64N(3) - 1, Count: r.Uint64N(3) - 1}))
		case r.IntN(3) == 0:
			v.flags, v.val = format.ItemFlagDeletion, ""
		}
		log[k] = v
	}
	return log
}

// randomTree adds items to those of a filesystem tree.
func randomTree(r *rand.Rand, fs contents, keys uint64, valLen int) {
	val := string(make([]byte, valLen))
	for n := range keys {
		if n%16 == 0 {
			fs[format.KeyTotl(n%5, 1, n%64)] = version{
				seq: 1, val: string(format.Bytes(&format.Totl{Total: 1, Count: r.Uint64N(3)})),
			}
		} else if r.IntN(10) > 0 {
			fs[format.KeyInode(format.Ino(n))] = version{seq: 1 + n%50, val: val}
		}
	}
}

// TestProperty46_AllItemsOfAllInputsAreMerged merges random log trees into random filesystem trees,
// with few blocks, many, and so that each piece ends after one item.
func TestProperty46_AllItemsOfAllInputsAreMerged(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct {
		keys, log uint64
		valLen    int
		blocks    uint32
		one       bool
		height    uint8
	}{
		"empty":       {keys: 500, log: 300, valLen: 100, blocks: 1028},
		"whole":       {keys: 20000, log: 6000, valLen: 200, blocks: 1028, height: 2},
		"one by one":  {keys: 500, log: 25, valLen: 896, blocks: 60, one: true, height: 2},
		"few blocks":  {keys: 20000, log: 6000, valLen: 600, blocks: 70, height: 2},
		"parts":       {keys: 60000, log: 9000, valLen: 896, blocks: 1028, height: 3},
		"single part": {keys: 60000, log: 15, valLen: 896, blocks: 64, one: true, height: 3},
	} {
		t.Run(name, func(t *testing.T) {
			seed := testenv.Seed(t)
			r := rand.New(rand.NewPCG(seed, 6))
			d := newDisks(t)
			m := newMergeWorld(t, d.meta)
			fs := m.items(&m.next.FSRoot)
			if c.height > 0 {
				randomTree(r, fs, c.keys, c.valLen)
				m.fill(&m.next.FSRoot, fs.sorted())
			}
			if h := m.super.FSRoot.Height; h < c.height {
				t.Fatalf("height %d", h)
			}
			var logs []contents
			for i := range uint64(4) {
				logs = append(logs, randomLog(r, c.keys, c.log, 1000+i, c.valLen))
				m.addLog(logs[i].sorted())
			}
			newer := contents{format.KeyInode(5): {seq: 1 << 40, val: "not yet"}}
			pieces := m.mergeAll(block.NewCache(d.meta.Opener("mount"), block.CacheOptions{Fsid: testFsid}),
				c.blocks, c.one, newer)
			if diff := merged(fs, logs).differs(m.items(&m.super.FSRoot)); diff != "" {
				t.Fatal(diff)
			}
			t.Logf("%d pieces", pieces)
		})
	}
}

// mergeAll does one merge with the blocks of a mount. Meanwhile there is a final log
// tree that is too new for it. It returns the number of requests.
func (m *mergeWorld) mergeAll(cache *block.Cache, blocks uint32, one bool, newer contents) (pieces int) {
	m.t.Helper()
	inputs := m.seq.Add(1)
	m.addLog(newer.sorted())
	var at format.Key
	for {
		req := m.request(at, blocks)
		req.InputSeq = inputs
		c, _, err := txn.MergeLogs(ctx, cache, &req, m.inputs(&req), one)
		m.must(err)
		next := m.complete(&req, &c)
		if pieces++; pieces > 10000 || next != (format.Key{}) && next.Less(&at) {
			m.t.Fatalf("piece %d ends at %v, began at %v", pieces, next, at)
		}
		if at = next; at == (format.Key{}) {
			return pieces
		}
	}
}

// TestMergeLogsFaults lets each device operation of a merge fail once. What the
// server gets is then an error, with which nothing has happened, or right.
func TestMergeLogsFaults(t *testing.T) {
	testenv.Slow(t)
	d := newDisks(t)
	m := newMergeWorld(t, d.meta)
	r := rand.New(rand.NewPCG(7, 7))
	fs := m.items(&m.next.FSRoot)
	randomTree(r, fs, 3000, 600)
	m.fill(&m.next.FSRoot, fs.sorted())
	var logs []contents
	for i := range uint64(3) {
		logs = append(logs, randomLog(r, 3000, 1000, 1000+i, 600))
		m.addLog(logs[i].sorted())
	}
	want := merged(fs, logs)
	total, failed := 0, 0
	for n := 0; n <= total; n += 1 + n/8 { // none fails at first
		meta := d.meta.Clone()
		m := newMergeWorld(t, meta)
		req := m.request(format.Key{}, 1028)
		own := map[int64]bool{}
		m.must(alloc.WalkList(m.cache, &req.MetaAvail, func(_ format.BlockRef, entries []uint64) error {
			for _, e := range entries {
				own[int64(e)<<format.LargeShift] = true
			}
			return nil
		}))
		var ops atomic.Int64
		meta.SetFault(func(f simdisk.FaultOp) error {
			if f.Opener != "mount" {
				return nil
			}
			if f.Write && !own[f.Off] {
				t.Errorf("write at %d, which is not a block of the request", f.Off)
			}
			if ops.Add(1) == int64(n) {
				return simdisk.ErrInjected
			}
			return nil
		})
		c, _, err := txn.MergeLogs(ctx, block.NewCache(meta.Opener("mount"), block.CacheOptions{Fsid: testFsid}), &req,
			m.inputs(&req), false)
		meta.SetFault(nil)
		if (err != nil) != (c.Flags&format.MergeCompleteError != 0) {
			t.Fatalf("operation %d: %v, flags %x", n, err, c.Flags)
		}
		if err != nil {
			failed++
			meta.Drop()
			if fs.differs(m.items(&m.super.FSRoot)) != "" {
				t.Fatalf("operation %d: the tree has changed", n)
			}
			m.complete(&req, &c)
			m.mergeAll(m.cache, 1028, false, contents{})
		} else {
			m.complete(&req, &c)
		}
		if diff := want.differs(m.items(&m.super.FSRoot)); diff != "" {
			t.Fatalf("operation %d: %s", n, diff)
		}
		checkVolume(t, disks{meta, d.data}, 22) // these log trees have no bloom blocks
		if n == 0 {
			total = int(ops.Load())
		}
	}
	if failed < 5 {
		t.Errorf("%d of %d failures were seen", failed, total)
	}
	t.Logf("%d operations, %d failures", total, failed)
}

// TestMergeLogsDone: a mount that ends gives back what it has merged, or an error if that
// is nothing.
func TestMergeLogsDone(t *testing.T) {
	d := newDisks(t)
	m := newMergeWorld(t, d.meta)
	m.addLog(randomLog(rand.New(rand.NewPCG(8, 8)), 3000, 3000, 9, 300).sorted())
	over, cancel := context.WithCancel(ctx)
	cancel()
	req := m.request(format.Key{}, 1028)
	c, _, err := txn.MergeLogs(over, m.cache, &req, m.inputs(&req), false)
	if err == nil || c.Flags != format.MergeCompleteError {
		t.Fatalf("%v, flags %x", err, c.Flags)
	}
	m.complete(&req, &c)
}

// mergeSource is a merge of all keys that a server hands out piece by piece.
type mergeSource struct {
	w    *mergeWorld
	at   format.Key // where it goes on
	req  format.MergeRequest
	out  bool // a mount has req
	over bool
}

// get hands out the next piece, or again one whose answer was lost.
func (h *mergeSource) get() (format.MergeRequest, error) {
	if h.over {
		return h.req, syscall.ENOENT
	}
	if !h.out {
		h.req, h.out = h.w.request(h.at, 60), true
	}
	req := h.req
	req.LogsRoot.Ref.Seq++ // as if commits had replaced it
	return req, nil
}

func (h *mergeSource) commit(c *format.MergeComplete) error {
	if !h.out {
		return syscall.ENOENT
	}
	h.at, h.out = h.w.complete(&h.req, c), false
	h.over = h.at == format.Key{} && c.Flags&format.MergeCompleteError == 0
	return nil
}

// TestMergeLoop: a mount works off a merge as long as there is one, although answers
// get lost.
func TestMergeLoop(t *testing.T) {
	c := newCluster(t, newDisks(t))
	w := &mergeWorld{t: t, testServer: c.server}
	fs := w.items(&w.next.FSRoot)
	r := rand.New(rand.NewPCG(3, 3))
	var logs []contents
	for i := range uint64(3) {
		logs = append(logs, randomLog(r, 20000, 6000, 1000+i, 600))
		w.addLog(logs[i].sorted())
	}
	h := &mergeSource{w: w}
	w.getMerge, w.commitMerge = h.get, h.commit
	fail := func(call string) error {
		if strings.HasSuffix(call, "merge") && r.IntN(2) == 0 {
			return errTest
		}
		return nil
	}
	w.before, w.after = fail, fail
	m := c.mount(options{merge: time.Millisecond})
	ended := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return h.over
	}
	testenv.Await(t, "the merge ends", ended)
	m.closeOnly()
	if diff := merged(fs, logs).differs(w.items(&w.super.FSRoot)); diff != "" {
		t.Error(diff)
	}
	if n := m.engine.Merges(); n.Merge < 2 || n.MergeInsert == 0 || n.MergeDropOld == 0 {
		t.Errorf("counts %+v", n)
	}
}

// TestMergeLoopEnds: a mount that is closed while it gets a piece of a merge gives it
// back; one that is aborted just ends.
func TestMergeLoopEnds(t *testing.T) {
	for _, abort := range []bool{false, true} {
		t.Run(fmt.Sprint("abort=", abort), func(t *testing.T) {
			c := newCluster(t, newDisks(t))
			w := &mergeWorld{t: t, testServer: c.server}
			w.addLog(randomLog(rand.New(rand.NewPCG(3, 3)), 20000, 6000, 1000, 600).sorted())
			h := &mergeSource{w: w}
			got := make(chan bool)
			w.getMerge, w.commitMerge = h.get, h.commit
			w.after = func(call string) error {
				if call == "get merge" && !h.over {
					got <- true
					<-got
				}
				return nil
			}
			m := c.mount(options{merge: time.Millisecond})
			<-got
			if abort {
				m.engine.Abort()
			}
			closed := make(chan error)
			go func() { closed <- m.engine.Close(ctx) }()
			for !m.engine.Ending() {
				time.Sleep(time.Millisecond)
			}
			got <- true
			if err := <-closed; errors.Is(err, syscall.ENOLINK) != abort || !abort && err != nil {
				t.Errorf("close: %v", err)
			}
			if h.out != abort {
				t.Errorf("a piece is out: %v", h.out)
			}
			m.locks.Close()
		})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

func randKey(r *rand.Rand) format.Key {
	return format.Key{
		Zone: uint8(r.Uint32()), First: r.Uint64() >> (r.Uint32() % 64), Type: uint8(r.Uint32()),
		Second: r.Uint64() << (r.Uint32() % 64), Third: r.Uint64(), Fourth: uint8(r.Uint32()),
	}
}

func TestPackedKeys(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	edge := []format.Key{
		{}, format.KeyMax, {Fourth: 255}, {Third: ^uint64(0), Fourth: 255},
		{Type: 255, Second: ^uint64(0), Third: ^uint64(0), Fourth: 255},
	}
	for i := range 20000 {
		x, y := randKey(r), randKey(r)
		if i < len(edge) {
			x = edge[i]
		}
		if i%3 == 0 {
			y = x
			y.Third ^= 1 << (r.Uint32() % 64)
		}
		px, py := packKey(&x), packKey(&y)
		if px.unpack() != x {
			t.Fatalf("%v unpacks as %v", x, px.unpack())
		}
		if got, want := px.compare(&py), x.Compare(&y); got != want {
			t.Fatalf("compare %v %v: %d, want %d", x, y, got, want)
		}
		up, down := px.inc(), px.dec()
		if up.unpack() != x.Inc() || down.unpack() != x.Dec() {
			t.Fatalf("neighbours of %v: %v %v", x, down.unpack(), up.unpack())
		}
	}
}

// TestKeyParts: in any range of keys their parts have the keys' order.
func TestKeyParts(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	distinct := 0
	for range 20000 {
		keys := make([]pkey, 4)
		base := randKey(r)
		for i := range keys {
			k := base
			switch r.IntN(4) {
			case 0:
				k.First ^= 1 << (r.Uint32() % 64)
			case 1:
				k.Second ^= r.Uint64() >> (r.Uint32() % 64)
			case 2:
				k.Third, k.Fourth = r.Uint64(), uint8(r.Uint32())
			}
			keys[i] = packKey(&k)
		}
		slices.SortFunc(keys, func(x, y pkey) int { return x.compare(&y) })
		skip := commonBits(&keys[0], &keys[3])
		for i := range keys[1:] {
			x, y := &keys[i], &keys[i+1]
			if x.part(skip) > y.part(skip) || *x == *y && x.part(skip) != y.part(skip) {
				t.Fatalf("skip %d: parts %x %x of %v %v", skip, x.part(skip), y.part(skip), x.unpack(), y.unpack())
			}
		}
		if keys[0].part(skip) < keys[3].part(skip) {
			distinct++
		} else if keys[0] != keys[3] {
			t.Fatalf("skip %d: one part of %v and %v", skip, keys[0].unpack(), keys[3].unpack())
		}
	}
	if distinct < 10000 {
		t.Errorf("only %d ranges with more than one key", distinct)
	}
}

// model is a map with the cache's rules, and the trees below it.
type model struct {
	t     *testing.T
	r     *rand.Rand
	c     *itemCache
	tree  map[uint64]string // committed
	now   map[uint64]string // as users see it
	seq   uint64
	space uint64
}

func newModel(t *testing.T, seed, space uint64, budget int64) *model {
	t.Logf("seed %d", seed)
	m := &model{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), c: &itemCache{budget: budget},
		tree: map[uint64]string{}, now: map[uint64]string{}, space: space,
	}
	for range space / 4 {
		m.tree[m.key()] = m.val()
	}
	m.now = maps.Clone(m.tree)
	return m
}

func (m *model) key() uint64 { return m.r.Uint64N(m.space) }

func (m *model) val() string {
	n := m.r.IntN(100)
	if m.r.IntN(20) == 0 {
		n = m.r.IntN(format.MaxValue + 1)
	}
	return string(fmt.Appendf(nil, "%0*d", n, m.r.Uint32())[:n])
}

func mkey(n uint64) pkey { k := format.KeyInode(format.Ino(n)); return packKey(&k) }

func unmkey(k pkey) uint64 { return k.unpack().First }

// load reads a random range around n from the tree.
func (m *model) load(n uint64) {
	lo := n - min(n, m.r.Uint64N(300))
	hi := n + m.r.Uint64N(300)
	var items []item
	for k := lo; k <= hi; k++ {
		if v, ok := m.tree[k]; ok {
			items = append(items, item{key: mkey(k), seq: 1, val: []byte(v)})
		}
	}
	from, to := mkey(lo), mkey(hi+1).dec()
	if !m.c.addRange(from, to, items, m.c.barrier.Load()) {
		m.t.Fatal("barrier")
	}
}

func (m *model) change(o op, n uint64, val string, u *undoLog) outcome {
	m.seq++
	it := item{key: mkey(n), seq: m.seq, val: []byte(val)}
	for {
		switch res := m.c.change(o, &it, u); res {
		case missing:
			m.load(n)
		case full:
			m.c.split(&it.key)
		default:
			m.c.shrink()
			return res
		}
	}
}

// step does one random change in cache and model and compares the results.
func (m *model) step(u *undoLog) {
	n, v := m.key(), m.val()
	_, have := m.now[n]
	o := []op{opCreate, opUpdate, opDelete, opForce, opDeleteForce}[m.r.IntN(5)]
	want := done
	switch {
	case o == opCreate && have:
		want = exists
	case (o == opUpdate || o == opDelete) && !have:
		want = notFound
	case o == opDelete || o == opDeleteForce:
		delete(m.now, n)
	default:
		m.now[n] = v
	}
	if got := m.change(o, n, v, u); got != want {
		m.t.Fatalf("op %d of %d: %d, want %d", o, n, got, want)
	}
}

func (m *model) lookup(n uint64) {
	buf := make([]byte, format.MaxValue)
	k := mkey(n)
	for {
		size, res := m.c.lookup(&k, buf)
		if res == missing {
			m.load(n)
			continue
		}
		v, ok := m.now[n]
		if ok != (res == done) || ok && string(buf[:size]) != v {
			m.t.Fatalf("lookup %d: %d %q, want %v %q", n, res, buf[:size], ok, v)
		}
		return
	}
}

func (m *model) next(n uint64) {
	last := n + m.r.Uint64N(40)
	want := uint64(0)
	for k := n; k <= last; k++ {
		if _, ok := m.now[k]; ok {
			want = k
			break
		}
	}
	buf := make([]byte, format.MaxValue)
	k := mkey(n)
	for {
		size, res := m.c.next(&k, mkey(last), buf)
		switch res {
		case missing:
			m.load(unmkey(k))
			continue
		case notFound:
			if _, ok := m.now[want]; ok && want >= n {
				m.t.Fatalf("next %d..%d: none, want %d", n, last, want)
			}
		default:
			if got := unmkey(k); got != want || string(buf[:size]) != m.now[want] {
				m.t.Fatalf("next %d..%d: %d, want %d", n, last, got, want)
			}
		}
		return
	}
}

// commit writes what is dirty to the tree.
func (m *model) commit() {
	next := m.c.dirtyItems()
	prev := pkey{}
	for it, ok := next(); ok; it, ok = next() {
		if !prev.less(&it.key) {
			m.t.Fatal("dirty items out of order")
		}
		prev = it.key
		if it.flags&itemDeletion != 0 {
			delete(m.tree, unmkey(it.key))
		} else {
			m.tree[unmkey(it.key)] = string(it.val)
		}
	}
	m.c.clean()
	if !maps.Equal(m.now, m.tree) {
		m.t.Fatalf("tree after commit (-want +got):\n%s", cmp.Diff(m.now, m.tree))
	}
	m.check()
}

// check compares the sums that the cache keeps with what it holds.
func (m *model) check() {
	var bytes, dirty, dirtyBytes int64
	var prev *page
	m.c.idx.each(func(p *page) {
		if prev != nil && !prev.end.less(&p.start) || p.end.less(&p.start) {
			m.t.Fatalf("ranges overlap at %v", p.start)
		}
		prev = p
		bytes += int64(len(p.buf) + pageOverhead)
		n, size, live := 0, 0, 0
		for i := range p.n {
			var it item
			p.load(i, &it)
			if it.key.less(&p.start) || p.end.less(&it.key) || i > 0 && p.search2(i-1, &it.key) {
				m.t.Fatal("item out of place")
			}
			live += p.sizeAt(i)
			if it.flags&itemDirty != 0 {
				n++
				size += p.sizeAt(i)
			}
		}
		if n != p.dirty || size != p.bytes || live != p.live || (n > 0) != (p.dirtyIdx >= 0) {
			m.t.Fatalf("page sums: %d %d %d, want %d %d %d", p.dirty, p.bytes, p.live, n, size, live)
		}
		if n > 0 {
			dirty++
		}
		dirtyBytes += int64(size)
	})
	got := []int64{m.c.bytes.Load(), m.c.dirtyNr.Load(), m.c.dirtyBytes.Load()}
	if diff := cmp.Diff([]int64{bytes, dirty, dirtyBytes}, got); diff != "" {
		m.t.Fatalf("sums of the cache (-want +got):\n%s", diff)
	}
}

// search2 reports whether item i is not below k.
func (p *page) search2(i int, k *pkey) bool { prev := p.keyAt(i); return !prev.less(k) }

func (x *index) each(fn func(*page)) {
	for _, c := range x.chunks {
		for i, p := range c.pages {
			if c.starts[i] != p.start {
				panic("index out of step")
			}
			fn(p)
		}
	}
}

func TestCacheModel(t *testing.T) {
	for _, budget := range []int64{1 << 30, 256 << 10, 20 << 10} {
		t.Run(fmt.Sprint("budget=", budget), func(t *testing.T) {
			m := newModel(t, testenv.Seed(t), 20000, budget)
			steps := testenv.Bulk(15000)
			for i := range steps {
				switch m.r.IntN(10) {
				case 0, 1, 2:
					m.lookup(m.key())
				case 3, 4:
					m.next(m.key())
				case 5:
					m.undone()
				default:
					m.step(&undoLog{})
				}
				if i%(steps/10) == 0 {
					m.check()
					m.commit()
				}
			}
			m.commit()
			m.c.shrink()
			if got := m.c.bytes.Load(); got > max(budget, minClean) {
				t.Errorf("%d bytes cached, budget %d", got, budget)
			}
			m.c.drop(pkeyMin, pkeyMax)
			m.check()
			if m.c.idx.nr != 0 {
				t.Errorf("%d pages left", m.c.idx.nr)
			}
		})
	}
}

// undone does some changes and takes them back.
func (m *model) undone() {
	was := maps.Clone(m.now)
	var u undoLog
	for range 1 + m.r.IntN(12) {
		m.step(&u)
	}
	m.c.undo(&u)
	m.now = was
}

func TestDeltas(t *testing.T) {
	c := &itemCache{budget: 1 << 20}
	k := format.KeyTotl(1, 2, 3)
	pk := packKey(&k)
	c.addEmpty(&pk, pkeyMin, pkeyMax)
	add := func(total, count byte, u *undoLog) {
		v := make([]byte, 16)
		v[0], v[8] = total, count
		if res := c.change(opDelta, &item{key: pk, seq: 7, val: v}, u); res != done {
			t.Fatal(res)
		}
	}
	var keep, back undoLog
	add(5, 1, &keep)
	add(7, 1, &back)
	add(9, 1, &keep)
	c.undo(&back)
	it, ok := c.dirtyItems()()
	if !ok || it.val[0] != 14 || it.val[8] != 2 || it.flags != itemDirty|itemDelta {
		t.Errorf("delta %v %+v", ok, it)
	}
	if res := c.change(opForce, &item{key: pk.inc()}, &keep); res != done {
		t.Fatal(res)
	}
	if res := c.change(opDelta, &item{key: pk.inc(), val: make([]byte, 16)}, &keep); res != mixed {
		t.Errorf("delta on another item: %d", res)
	}
	c.clean()
	buf := make([]byte, 16)
	if _, res := c.lookup(&pk, buf); res != notFound {
		t.Errorf("delta is there after its commit: %d", res)
	}
}

// TestProperty27_ItemsReadFromOldRootsAreNotCached: a commit has ended since, and its items may
// have been dropped.
func TestProperty27_ItemsReadFromOldRootsAreNotCached(t *testing.T) {
	c := &itemCache{budget: 1 << 20}
	old := c.barrier.Load()
	c.clean()
	if c.addRange(pkeyMin, pkeyMax, nil, old) {
		t.Error("range of old roots was added")
	}
	if !c.addRange(pkeyMin, pkeyMax, nil, c.barrier.Load()) {
		t.Error("range was refused")
	}
	if n := c.count.ItemReadPagesBarrier.Load(); n != 1 {
		t.Errorf("%d discarded reads were counted", n)
	}
}

// TestProperty28_CleanItemsCanBeDroppedUnderReaders drops clean items while goroutines read without
// a pause.
func TestProperty28_CleanItemsCanBeDroppedUnderReaders(t *testing.T) {
	c := &itemCache{budget: 256 << 10}
	const items = 20000
	fillCache(c, items)
	if got := c.bytes.Load(); got < 10*c.budget {
		t.Fatalf("only %d bytes are cached", got)
	}
	var stop atomic.Bool
	var wg sync.WaitGroup
	for _, seed := range testenv.Seeds(t, 4) {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(seed, 28))
			var buf [168]byte
			for !stop.Load() {
				k := mkey(r.Uint64N(items))
				c.lookup(&k, buf[:])
				c.next(&k, pkeyMax, buf[:])
			}
		})
	}
	c.clean()
	for tries := 0; tries < 100 && c.bytes.Load() > max(c.budget, minClean); tries++ {
		c.shrink() // each time that something is added; pages that were just read stay at first
	}
	got := c.bytes.Load()
	stop.Store(true)
	wg.Wait()
	if got > max(c.budget, minClean) {
		t.Errorf("%d bytes stay cached, the budget is %d", got, c.budget)
	}
}

func BenchmarkCacheLookup(b *testing.B) {
	c := &itemCache{budget: 1 << 30}
	fillCache(c, 1000000)
	buf := make([]byte, 168)
	r := rand.New(rand.NewPCG(1, 1))
	keys := make([]pkey, 4096)
	for i := range keys {
		keys[i] = mkey(r.Uint64N(1000000))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if _, res := c.lookup(&keys[i%len(keys)], buf); res != done {
			b.Fatal(res)
		}
	}
}

func fillCache(c *itemCache, n uint64) {
	if c.idx.nr == 0 {
		c.addEmpty(&pkeyMin, pkeyMin, pkeyMax)
	}
	it := item{val: make([]byte, 168)}
	var u undoLog
	for i := range n {
		it.key = mkey(i)
		for c.change(opCreate, &it, &u) == full {
			c.split(&it.key)
		}
		u.b = u.b[:0]
	}
}

func BenchmarkCacheCreate(b *testing.B) {
	for _, order := range []string{"ascending", "random"} {
		b.Run("order="+order, func(b *testing.B) {
			c := &itemCache{budget: 1 << 30}
			c.addEmpty(&pkeyMin, pkeyMin, pkeyMax)
			r := rand.New(rand.NewPCG(1, 1))
			it := item{val: make([]byte, 60)}
			var u undoLog
			b.ReportAllocs()
			for i := uint64(0); b.Loop(); i++ {
				it.key = mkey(i)
				if order == "random" {
					it.key = mkey(r.Uint64() >> 20)
				}
				for c.change(opCreate, &it, &u) == full {
					c.split(&it.key)
				}
				u.b = u.b[:0]
			}
			b.ReportMetric(float64(c.bytes.Load())/float64(b.N), "B/item")
		})
	}
}

// The counters of pages agree with what the cache holds, through splits and evictions.
func TestPageEvents(t *testing.T) {
	c := &itemCache{budget: 1 << 20}
	c.addEmpty(&pkeyMin, pkeyMin, pkeyMax)
	var undo undoLog
	for n := range uint64(2000) {
		it := item{key: mkey(n), val: make([]byte, 500)}
		for c.change(opCreate, &it, &undo) == full {
			c.split(&it.key)
		}
	}
	n, pages := &c.count, uint64(c.pages())
	if n.ItemPageSplit.Load() != pages-1 || n.ItemPageAlloc.Load() != pages || n.ItemPageCompact.Load() == 0 {
		t.Errorf("%d splits and %d allocations for %d pages", n.ItemPageSplit.Load(), n.ItemPageAlloc.Load(), pages)
	}
	c.evictSome(0)
	if n.ItemShrinkPageDirty.Load() != pages || n.ItemShrinkPage.Load() != 0 {
		t.Errorf("%d of %d dirty pages were spared", n.ItemShrinkPageDirty.Load(), pages)
	}
	c.clean()
	c.evictSome(0) // it clears the marks of use
	c.evictSome(0)
	if n.ItemShrinkPage.Load() != pages || n.ItemPageFree.Load() != pages {
		t.Errorf("%d of %d clean pages were evicted", n.ItemShrinkPage.Load(), pages)
	}
	items := make([]item, 100)
	for i := range items {
		items[i] = item{key: mkey(uint64(i)), val: make([]byte, 500)}
	}
	c.addRange(pkeyMin, pkeyMax, items, c.barrier.Load())
	if got := n.ItemReadPagesSplit.Load(); got == 0 || int64(got) != c.pages()-1 {
		t.Errorf("%d further pages were counted for a range of %d pages", got, c.pages())
	}
	c.drop(pkeyMin, pkeyMax)
}

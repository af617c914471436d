// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/srch"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
)

const (
	metaBlocks = 40000   // 2.4 GiB
	dataBlocks = 3 << 20 // 12 GiB
)

// lostAfter is when a server gives up a mount whose connection broke.
const lostAfter = 19*time.Second + time.Millisecond

var leaderRid = format.Rid(0xabcdef)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// volume is a pair of disks with a new volume on them.
type volume struct {
	t          testing.TB
	meta, data *simdisk.Disk
	super      *format.Super
	term       format.Term
	cluster    *testcluster.Cluster
}

func newVolume(t testing.TB, slots int) *volume { return newVolumeOf(t, slots, metaBlocks, dataBlocks) }

func newVolumeOf(t testing.TB, slots int, metaBlocks, dataBlocks int64) *volume {
	t.Helper()
	v := &volume{t: t}
	v.meta = simdisk.New(metaBlocks<<format.LargeShift, simdisk.Options{Name: "meta"})
	v.data = simdisk.New(dataBlocks<<format.SmallShift, simdisk.Options{Name: "data"})
	o := mkfs.Options{Slots: map[int]netip.AddrPort{}, AllowSmall: true}
	for i := range slots {
		o.Slots[i] = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(7000+i))
	}
	var err error
	v.super, err = mkfs.Format(v.meta, v.data, o)
	must(t, err)
	v.newCluster()
	return v
}

// on is the volume on other disks, as after a crash.
func (v *volume) on(meta *simdisk.Disk) *volume {
	c := *v
	c.meta = meta
	c.newCluster()
	return &c
}

// newCluster makes the network of the volume.
func (v *volume) newCluster() {
	v.cluster = testcluster.New(v.super)
	v.t.Cleanup(v.cluster.Close)
}

// start runs a server.
func (v *volume) start(change ...func(*server.Options)) *server.Server {
	v.t.Helper()
	s, err := v.tryStart(change...)
	must(v.t, err)
	v.t.Cleanup(s.Stop)
	return s
}

func (v *volume) tryStart(change ...func(*server.Options)) (*server.Server, error) {
	v.term++
	o := server.Options{
		Meta: v.meta, Data: v.data, Super: v.super, Rid: leaderRid, Term: v.term, CacheBudget: 64 << 20,
		ShareWait: time.Millisecond, // most mounts of tests do not commit when they are asked to
	}
	for _, fn := range change {
		fn(&o)
	}
	return v.cluster.Start(context.Background(), o)
}

// losesSoon lets a server give up a mount soon after its connection broke.
func losesSoon(o *server.Options) { o.ReconnectWindow = 10 * time.Millisecond }

// allDead makes every fence request succeed at once.
func allDead(o *server.Options) {
	o.Fences = server.NewFenceTable(server.FenceOptions{Proof: func(format.Rid) bool { return true }})
}

func (v *volume) readSuper() *format.Super {
	v.t.Helper()
	s, err := block.ReadSuper(v.meta)
	must(v.t, err)
	return s
}

// check makes sure that the checker finds nothing wrong in the volume's structure. Other
// rules are about whole files, of which there are none.
func (v *volume) check(without ...int) {
	v.t.Helper()
	r, err := check.Run(context.Background(), v.meta, v.data, check.Options{})
	must(v.t, err)
	bad := r.Doubtful
	for _, f := range r.Findings {
		if (f.Rule <= 24 || f.Rule == 40) && f.Severity != check.Oddity && !slices.Contains(without, f.Rule) {
			v.t.Error(f)
			bad++
		}
	}
	if bad > 0 {
		v.t.Fatalf("%d findings, of which %d are doubtful", bad, r.Doubtful)
	}
}

// audit checks the volume, whose mounts may have died and whose devices may be larger than
// the simulated ones, and that all items which a running merge does not take are newer than
// it. It returns the log trees. See doc/reference/protocol.md#merge-start.
func (v *volume) audit() (s *format.Super, trees []format.LogTrees) {
	v.t.Helper()
	v.check(2, 23)
	s = v.readSuper()
	c := block.NewCache(v.meta, block.CacheOptions{Fsid: s.Hdr.Fsid, Budget: 64 << 20})
	var merge format.MergeStatus
	key := format.KeyMergeStatus()
	it, err := btree.Lookup(c, &s.LogMerge, &key, nil)
	if !errors.Is(err, btree.ErrNotFound) {
		must(v.t, err)
		merge, _ = format.Load[format.MergeStatus](it.Val)
	}
	must(v.t, btree.Walk(c, &s.LogsRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		trees = append(trees, lt)
		if merge.Seq == 0 || lt.MergeInput(merge.Seq) {
			return nil
		}
		return btree.Walk(c, &lt.ItemRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
			if it.Seq <= merge.Seq {
				v.t.Fatalf("merge since %d, item %v of %d in log trees %+v", merge.Seq, it.Key, it.Seq, lt)
			}
			return nil
		})
	}))
	return s, trees
}

// mount is a client that writes transactions as a real one does, only with
// items of its own: a counter, file extents, srch entries.
type mount struct {
	t   testing.TB
	v   *volume
	l   *testcluster.Client
	rid format.Rid
	c   *block.Cache

	lt    format.LogTrees
	w     *block.Writer
	pair  *alloc.Pair
	data  *alloc.Data
	tx    *btree.Tx
	files map[uint64]extent // by the number in the item's key
	next  uint64

	mu    sync.Mutex
	acked uint64 // the counter's value in the last commit that was answered
}

type extent struct {
	start format.Blkno
	n     uint64
}

// mount makes a mount known to a server.
func (v *volume) mount(s *server.Server, rid format.Rid, flags uint64, handle map[format.NetCmd]rpc.Handler) *mount {
	v.t.Helper()
	o := testcluster.ClientOptions{
		Rid: rid, Quorum: flags&format.NetGreetingQuorum != 0, Reopen: flags&format.NetGreetingReopen != 0,
		Handle: handle,
	}
	l, err := v.cluster.Connect(context.Background(), s, o)
	must(v.t, err)
	return v.mountOver(l, rid)
}

// stayer is a mount that connects to the next server by itself.
func (v *volume) stayer(rid format.Rid) *mount {
	return v.mountOver(v.cluster.Dial(testcluster.ClientOptions{Rid: rid}), rid)
}

func (v *volume) mountOver(l *testcluster.Client, rid format.Rid) *mount {
	return &mount{t: v.t, v: v, l: l, rid: rid, files: map[uint64]extent{}, c: v.newCache()}
}

// greet connects a mount without locks to a server, which may refuse it.
func (v *volume) greet(s *server.Server, rid format.Rid) (*testcluster.Client, error) {
	return v.cluster.Connect(context.Background(), s, testcluster.ClientOptions{Rid: rid})
}

// reconnect connects the mount to the next server.
func (m *mount) reconnect(s *server.Server) {
	m.t.Helper()
	var err error
	m.l, err = m.v.greet(s, m.rid)
	must(m.t, err)
}

// newCache is a mount's cache.
func (v *volume) newCache() *block.Cache {
	return block.NewCache(v.meta, block.CacheOptions{Fsid: v.super.Hdr.Fsid, Budget: 32 << 20})
}

// open opens a transaction.
func (m *mount) open(ctx context.Context) error {
	lt, err := m.l.GetLogTrees(ctx)
	if err != nil {
		return err
	}
	m.lt = lt
	m.w = m.c.NewWriter()
	m.pair = alloc.NewPair(m.c, m.w, lt.MetaAvail, lt.MetaFreed)
	m.data = alloc.NewData(lt.DataAvail, lt.DataFreed)
	m.tx = &btree.Tx{Cache: m.c, Writer: m.w, Alloc: m.pair}
	return nil
}

// put writes items.
func (m *mount) put(items ...btree.Item) error {
	slices.SortFunc(items, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	i := 0
	seq, err := m.tx.PutItems(&m.lt.ItemRoot, func() (*btree.Item, bool) {
		if i == len(items) {
			return nil, false
		}
		i++
		return &items[i-1], true
	})
	m.lt.MaxItemSeq = max(m.lt.MaxItemSeq, seq)
	return err
}

func (m *mount) counterKey() format.Key { return format.KeyInode(format.Ino(m.rid)) }

// fileKey is that of a file's extent of n blocks.
func (m *mount) fileKey(nr, n uint64) format.Key {
	return format.KeyExtent(format.Ino(m.rid), nr<<32, n)
}

// write changes something: the counter, some files, a few srch entries.
func (m *mount) write(files, srchs int) error {
	seq := m.lt.GetTransSeq
	counter := make([]byte, format.InodeSizeV1)
	binary.LittleEndian.PutUint64(counter, seq)
	items := []btree.Item{{Key: m.counterKey(), Seq: seq, Val: counter}}
	for range files {
		start, n, err := m.data.Alloc(m.tx, 1+m.next%40)
		if err != nil {
			return err
		}
		m.next++
		x := format.Extent{Blkno: start}
		items = append(items, btree.Item{Key: m.fileKey(m.next, n), Seq: seq, Val: slices.Clone(format.Bytes(&x))})
		m.files[m.next] = extent{start, n}
	}
	if err := m.put(items...); err != nil {
		return err
	}
	entries := make([]format.SrchEntry, srchs)
	for i := range entries {
		entries[i] = format.SrchEntry{
			Hash: seq * 0x9e3779b97f4a7c15 * uint64(i+1), Ino: format.Ino(m.rid), ID: uint64(i),
		}
	}
	return srch.AppendLog(m.tx, &m.lt.SrchFile, entries)
}

// remove removes n files. Items that are not in the log tree any more are
// overruled by a deletion.
func (m *mount) remove(n int) error {
	for _, nr := range slices.Sorted(maps.Keys(m.files)) {
		if n--; n < 0 {
			break
		}
		x := m.files[nr]
		key := m.fileKey(nr, x.n)
		err := m.tx.Delete(&m.lt.ItemRoot, &key)
		if errors.Is(err, btree.ErrNotFound) {
			err = m.put(btree.Item{Key: key, Seq: m.lt.GetTransSeq, Flags: format.ItemFlagDeletion})
		}
		if err != nil {
			return err
		}
		if err := m.data.Free(m.tx, x.start, x.n); err != nil {
			return err
		}
		delete(m.files, nr)
	}
	return nil
}

// flush writes the transaction's blocks.
func (m *mount) flush() error {
	if err := errors.Join(m.data.Return(m.tx), m.bloom()); err != nil {
		return err
	}
	if err := m.w.Write(); err != nil {
		return err
	}
	if err := m.v.meta.Flush(); err != nil {
		return err
	}
	m.lt.MetaAvail, m.lt.MetaFreed = m.pair.Avail(), m.pair.Freed()
	m.lt.DataAvail, m.lt.DataFreed = m.data.Roots()
	m.pair.Close()
	return nil
}

// commit writes the transaction and repeats the call until it is answered
// well, at most so many times.
func (m *mount) commit(ctx context.Context, tries int) error {
	if err := m.flush(); err != nil {
		return err
	}
	var err error
	for range tries {
		if err = m.l.CommitLogTrees(ctx, &m.lt); err == nil {
			m.mu.Lock()
			m.acked = m.lt.GetTransSeq
			m.mu.Unlock()
			return nil
		}
	}
	return err
}

// counters are the values of all mounts' counters on disk.
func (v *volume) counters(s *format.Super, trees []format.LogTrees) map[format.Rid]uint64 {
	v.t.Helper()
	c := block.NewCache(v.meta, block.CacheOptions{Fsid: s.Hdr.Fsid, Budget: 64 << 20})
	m := map[format.Rid]uint64{}
	for i := range trees {
		key := format.KeyInode(format.Ino(trees[i].Rid))
		it, err := btree.Lookup(c, &trees[i].ItemRoot, &key, nil)
		if errors.Is(err, btree.ErrNotFound) {
			continue
		}
		must(v.t, err)
		m[trees[i].Rid] = max(m[trees[i].Rid], binary.LittleEndian.Uint64(it.Val))
	}
	return m
}

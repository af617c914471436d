// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/txn"
)

// files returns the items, in order, that creating files leaves: files of 1000
// inodes each are in one directory.
func files(from, to, step uint64, seq uint64) []btree.Item {
	var items []btree.Item
	inode, entry := make([]byte, 160), make([]byte, 45)
	for i := from; i < to; i += step {
		ino, dir := format.Ino(10000000+i), format.Ino(100+i/1000)
		items = append(items,
			btree.Item{Key: format.KeyMetaSeq(seq+i/100, ino), Seq: seq},
			btree.Item{Key: format.KeyInode(ino), Seq: seq, Val: inode},
			btree.Item{Key: format.KeyDirent(dir, i*0x9e3779b97f4a7c15>>1, i), Seq: seq, Val: entry},
			btree.Item{Key: format.KeyReaddir(dir, i), Seq: seq, Val: entry},
			btree.Item{Key: format.KeyBackref(ino, dir, i), Seq: seq, Val: entry},
		)
	}
	slices.SortFunc(items, func(a, b btree.Item) int { return a.Key.Compare(&b.Key) })
	return items
}

// ram is a device in memory that has been touched before, so that what is measured
// is not how fast the kernel gives out memory.
type ram struct{ mem []byte }

func newRAM(blocks int) *ram {
	r := &ram{block.AlignedBuf(blocks << format.LargeShift)}
	clear(r.mem)
	return r
}

func (r *ram) Do(ops []block.Op) error {
	for i := range ops {
		if at := r.mem[ops[i].Off:]; ops[i].Write {
			copy(at, ops[i].Buf)
		} else {
			copy(ops[i].Buf, at)
		}
	}
	return nil
}

func (r *ram) free()        { block.FreeBuf(r.mem) }
func (r *ram) Flush() error { return nil }
func (r *ram) Size() int64  { return int64(len(r.mem)) }
func (r *ram) Name() string { return "ram" }
func (r *ram) Close() error { return nil }

// touch makes the kernel give out the memory of so many blocks.
func touch(blocks int) {
	bufs := make([][]byte, blocks)
	for i := range bufs {
		bufs[i] = block.AlignedBuf(format.LargeSize)
		clear(bufs[i])
	}
	for _, b := range bufs {
		block.FreeBuf(b)
	}
}

// BenchmarkMergeLogs merges four log trees of a million items into a filesystem
// tree of four million. new: the items are of new files; mixed: one of each five files
// that there are was made again, the rest is new.
func BenchmarkMergeLogs(b *testing.B) {
	dev, data := newRAM(60000), simdisk.New(4<<20<<format.SmallShift, simdisk.Options{})
	defer dev.free()
	touch(256 << 20 >> format.LargeShift)
	for _, kind := range []string{"new", "mixed"} {
		b.Run("items="+kind, func(b *testing.B) {
			var busy time.Duration
			items := 0
			for b.Loop() {
				b.StopTimer()
				mkfsOn(b, dev, data)
				m := newMergeWorld(b, dev)
				const base = 800000
				m.fill(&m.next.FSRoot, files(0, base, 1, 1))
				for i := range uint64(4) {
					if kind == "new" {
						m.addLog(files(base+i*50000, base+(i+1)*50000, 1, 2+i))
					} else {
						m.addLog(files(i, base+200000, 20, 2+i))
					}
				}
				b.StartTimer()
				for key, more := (format.Key{}), true; more; {
					req := m.request(key, 1028)
					inputs, start := m.inputs(&req), time.Now()
					c, n, err := txn.MergeLogs(ctx, m.cache, &req, inputs, false)
					busy += time.Since(start)
					if err != nil {
						b.Fatal(err)
					}
					items += int(n.MergeInsert + n.MergeUpdate + n.MergeDelete + n.MergeDropOld)
					key = m.complete(&req, &c)
					more = key != format.Key{}
				}
			}
			b.ReportMetric(float64(items)/busy.Seconds(), "items/s")
			b.ReportMetric(float64(items)/float64(b.N), "items/op")
		})
	}
}

// BenchmarkOperationDuringMerge has a task make an operation each time that another
// one asks for it, as the kernel's requests do, while log trees are merged all the time
// or not, in turns. It reports how long half and 99 of 100 take from the question on.
func BenchmarkOperationDuringMerge(b *testing.B) {
	c := newCluster(b, newDisks(b))
	w := &mergeWorld{t: b, testServer: c.server}
	w.fill(&w.next.FSRoot, files(0, 100000, 1, 1))
	for i := range uint64(4) {
		w.addLog(files(i, 110000, 20, 2+i))
	}
	h := &mergeSource{w: w}
	merge := false // guarded by the server's mutex
	w.getMerge = func() (format.MergeRequest, error) {
		if !merge {
			return h.req, syscall.ENOENT
		}
		h.over = false
		return h.get()
	}
	w.commitMerge = h.commit
	m := c.mount(options{merge: time.Millisecond})
	lk := m.lock(lock.InodeGroup(0), format.LockWrite)
	val, ask, done := make([]byte, 160), make(chan uint64), make(chan error)
	go func() {
		for n := range ask {
			key := format.KeyReaddir(format.Ino(2+n%1000), 1<<40+n)
			tx, err := m.engine.Begin(ctx, txn.Allocating)
			if err == nil {
				err = tx.Create(lk, &key, val)
				tx.Done()
			}
			done <- err
		}
	}()
	var took [2][]time.Duration
	for n := uint64(0); b.Loop(); n++ {
		on := int(n / 2000 % 2)
		if n%2000 == 0 {
			w.mu.Lock()
			merge = on == 1
			w.mu.Unlock()
			time.Sleep(20 * time.Millisecond)
		}
		start := time.Now()
		ask <- n
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		took[on] = append(took[on], time.Since(start))
		time.Sleep(50 * time.Microsecond)
	}
	close(ask)
	for i, name := range []string{"alone", "merging"} {
		slices.Sort(took[i])
		if n := len(took[i]); n > 0 {
			b.ReportMetric(float64(took[i][n/2].Nanoseconds()), "p50-ns-"+name)
			b.ReportMetric(float64(took[i][n*99/100].Nanoseconds()), "p99-ns-"+name)
		}
	}
	b.ReportMetric(float64(m.engine.Merges().Merge), "merges")
	m.closeOnly()
}

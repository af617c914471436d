// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/freeextents"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// roomy is a service that does not tell that metadata is low, so that all
// operations work on small volumes too.
type roomy struct{ txn.Service }

func (s roomy) GetLogTrees(ctx context.Context) (format.LogTrees, error) {
	lt, err := s.Service.GetLogTrees(ctx)
	lt.MetaAvail.Flags &^= format.AllocFlagLow
	return lt, err
}

// slot is a name that comes and goes. Its states have numbers: in each fourth there is
// no file, in the other states there is one with the number in an attribute.
type slot struct {
	dir         format.Ino
	name        string
	mu          sync.Mutex   // held while its state changes
	begun, done atomic.Int64 // the state that is being made, and the last that was
}

const absentEvery = 4

// advance makes the next state.
func (s *slot) advance(v *volume.Volume) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.begun.Add(1)
	defer s.done.Store(n)
	if n%absentEvery == 0 {
		return v.Unlink(root, s.dir, s.name)
	}
	get := v.Lookup
	if n%absentEvery == 1 {
		get = func(c *volume.Caller, dir format.Ino, name string) (volume.Attr, error) {
			return v.Create(c, dir, name, 0o600)
		}
	}
	a, err := get(root, s.dir, s.name)
	if err != nil {
		return err
	}
	defer v.Forget(a.Ino, 1)
	return v.Setxattr(root, a.Ino, "user.n", strconv.AppendInt(nil, n, 10), 0)
}

// look checks that what a mount sees is one of the states that the name had meanwhile.
func (s *slot) look(v *volume.Volume) error {
	from := s.done.Load()
	got, err := s.read(v)
	to := s.begun.Load()
	switch {
	case errors.Is(err, syscall.ENOENT):
		if from%absentEvery == 0 || to/absentEvery > from/absentEvery {
			return nil
		}
	case errors.Is(err, syscall.ENODATA) && from < to: // it was just made
		return nil
	case err == nil && from <= got && got <= to && got%absentEvery != 0:
		return nil
	}
	return fmt.Errorf("%s is in state %d (%v), was in %d to %d", s.name, got, err, from, to)
}

func (s *slot) read(v *volume.Volume) (int64, error) {
	a, err := v.Lookup(root, s.dir, s.name)
	if err != nil {
		return 0, err
	}
	defer v.Forget(a.Ino, 1)
	var buf [20]byte
	n, err := v.Getxattr(root, a.Ino, "user.n", buf[:])
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(buf[:n]), 10, 64)
}

// scrubber overwrites metadata blocks as soon as they might be used again: a reader that
// still needs one fails at once. Those are the blocks that two super blocks in a row have in
// their trees of free extents, since the newer one is not known to readers yet.
type scrubber struct {
	t    *testing.T
	disk block.Device // another opener, since what it writes is no write of the volume
	runs int32        // super blocks so far
	free []freeRun    // by block
}

// freeRun is the first and the last of the latest super blocks in a row that have a block as free.
type freeRun struct{ first, last int32 }

// again notes that the latest super block has a block as free, and reports whether it is the second
// in a row.
func (s *scrubber) again(b format.Blkno) bool {
	r := &s.free[b]
	if r.first == 0 || r.last != s.runs-1 {
		r.first = s.runs
	}
	r.last = s.runs
	return r.first == s.runs-1
}

func (s *scrubber) run() {
	super := readSuper(s.t, s.disk)
	cache := block.NewCache(s.disk, block.CacheOptions{Fsid: super.Hdr.Fsid, Budget: 1 << 20})
	s.runs++
	zeros := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(zeros)
	clear(zeros)
	for i := range super.MetaAlloc {
		err := freeextents.Walk(cache, &super.MetaAlloc[i], func(start format.Blkno, n uint64) error {
			for b := start; b < start+format.Blkno(n); b++ {
				if !s.again(b) {
					continue
				}
				if err := block.WriteAt(s.disk, zeros, int64(b)<<format.LargeShift); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			s.t.Error(err)
		}
	}
}

// logRoot returns the root block of the open log tree of a mount.
func (m *mount) logRoot(t *testing.T) (ref format.BlockRef) {
	t.Helper()
	super := readSuper(t, m.w.meta)
	cache := block.NewCache(m.w.meta, block.CacheOptions{Fsid: super.Hdr.Fsid, Budget: 1 << 20})
	from, to := format.KeyLogTrees(m.rid, 0), format.KeyLogTrees(m.rid, ^uint64(0))
	ok(t, btree.Walk(cache, &super.LogsRoot, &from, &to, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		ref = lt.ItemRoot.Ref
		return nil
	}))
	return ref
}

// isOverwritten reports whether the device no longer has the block that ref names.
func isOverwritten(t *testing.T, d block.Device, ref format.BlockRef) bool {
	t.Helper()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	ok(t, block.ReadAt(d, buf, int64(ref.Blkno)<<format.LargeShift))
	hdr, _ := format.Load[format.BlockHeader](buf)
	return hdr.Seq != ref.Seq
}

// readAcrossMerge holds a mount's read of the root block of another mount's log tree on the device
// until that tree is merged and the block is overwritten. The read has to start again and find the
// file. merge is called until then; no merge may run before. The reader's opener is "reader".
func readAcrossMerge(t *testing.T, reader, writer *mount, merge func()) {
	s := &slot{dir: must[volume.Attr](t)(writer.v().Mkdir(root, rootIno, "held", 0o700)).Ino, name: "file"}
	ok(t, s.advance(writer.v()))
	ok(t, writer.v().Commit(root))
	disk, ref := reader.w.meta, writer.logRoot(t)
	held, goOn := make(chan struct{}), make(chan struct{})
	var began atomic.Bool
	disk.SetFault(func(op simdisk.FaultOp) error {
		if op.Opener == "reader" && !op.Write && op.Off == int64(ref.Blkno)<<format.LargeShift && !began.Swap(true) {
			close(held)
			<-goOn
		}
		return nil
	})
	defer disk.SetFault(nil)
	before := reader.Engine.Metrics().StaleReads
	looked := make(chan error, 1)
	go func() { looked <- s.look(reader.v()) }()
	select {
	case <-held:
	case err := <-looked:
		t.Fatalf("the mount did not read block %d of the log tree: %v", ref.Blkno, err)
	}
	func() {
		defer close(goOn)
		testenv.Await(t, "the overwrite of the merged log tree", func() bool {
			merge()
			return isOverwritten(t, disk, ref)
		})
	}()
	ok(t, <-looked)
	if reader.Engine.Metrics().StaleReads == before {
		t.Error("the read of an overwritten block was not counted as stale")
	}
}

// TestProperty33_ReadsThatSpanMergesAreRight first forces one read to span a merge. Then three
// mounts look at files all the time while two change them, and log trees are merged and freed.
// Freed blocks are overwritten at once, and hardly anything stays in memory. The third mount
// commits only when the server asks for it, and so goes on reading trees that were merged and freed
// since.
func TestProperty33_ReadsThatSpanMergesAreRight(t *testing.T) {
	testenv.Slow(t)
	merges := uint64(max(2, testenv.Bulk(8)))
	counters, asked, merging := new(server.Counters), atomic.Int64{}, atomic.Bool{}
	w := newSized(t, 2, 3<<30, diskSize, func(o *server.Options) {
		o.Counters, o.ForceMerge = counters, func() bool { return merging.Load() && asked.Add(1)%12 == 0 }
	})
	opts := mountOptions{budget: 256 << 10, cache: 2 << 20, txn: func(o *txn.Options) {
		o.MergePoll, o.CommitInterval, o.Service = time.Millisecond, 20*time.Millisecond, roomy{o.Service}
	}}
	scrub := scrubber{t: t, disk: w.meta.Opener("scrub"), free: make([]freeRun, w.super.TotalMetaBlocks)}
	w.meta.OnWrite(func(f simdisk.FaultOp) { // the server waits for it
		if f.Opener == "meta" && f.Off == block.SuperOff {
			scrub.run()
		}
	})
	ms := []*mount{w.mount(opts), w.mount(opts)}
	opts.txn = func(o *txn.Options) { o.CommitInterval, o.Service = time.Hour, roomy{o.Service} }
	opts.meta, opts.data = w.meta.Opener("reader"), w.data
	ms = append(ms, w.mount(opts))
	var slots []*slot
	for i := range 4 {
		dir := must[volume.Attr](t)(ms[0].v().Mkdir(root, rootIno, fmt.Sprint("dir", i), 0o700)).Ino
		for j := range 300 {
			slots = append(slots, &slot{dir: dir, name: fmt.Sprint("file", j)})
		}
	}
	readAcrossMerge(t, ms[2], ms[1], func() {
		merging.Store(true)
		ok(t, slots[0].advance(ms[0].v()))
		ok(t, ms[0].v().Commit(root))
	})
	var still []*slot // never change, so that one mount keeps their locks
	dir := must[volume.Attr](t)(ms[2].v().Mkdir(root, rootIno, "still", 0o700)).Ino
	for i := range max(1000, testenv.Bulk(3000)) { // more than the item cache holds
		still = append(still, &slot{dir: dir, name: fmt.Sprint("still", i)})
		if err := still[i].advance(ms[2].v()); err != nil {
			t.Fatal(err)
		}
	}
	rng := testenv.Rand(t)
	var stop atomic.Bool
	var wg sync.WaitGroup
	for i := range 9 {
		v, r := ms[i%3].v(), rand.New(rand.NewPCG(rng.Uint64(), 1))
		do, among := (*slot).look, slots
		switch {
		case i%3 == 2:
			among = still
		case i < 6:
			do = (*slot).advance
		}
		wg.Go(func() {
			for !stop.Load() {
				if err := do(among[r.IntN(len(among))], v); err != nil {
					t.Error(err)
					stop.Store(true)
				}
				// else, on one processor, each step of a merge waits for the time slices of all
				// readers
				runtime.Gosched()
			}
		})
	}
	last, lastAt := counters.Snapshot().LogMergeComplete, time.Now()
	for goal := last + merges; last < goal && !stop.Load(); time.Sleep(time.Millisecond) {
		if done := counters.Snapshot().LogMergeComplete; done != last {
			last, lastAt = done, time.Now()
		}
		if time.Since(lastAt) > time.Minute { // a limit of progress, not of the host's speed
			t.Errorf("no merge completes after %d", last)
			break
		}
	}
	stop.Store(true)
	wg.Wait()
	for _, s := range slots {
		if err := errors.Join(s.look(ms[0].v()), s.look(ms[1].v()), s.look(ms[2].v())); err != nil {
			t.Error(err)
		}
	}
	for _, m := range ms {
		n := m.Engine.Metrics()
		t.Logf("%d commits, %d reads of trees, %d of them stale, merges %+v", n.Commits, n.Misses,
			n.StaleReads, m.Engine.Merges())
		m.close()
	}
	w.check()
}

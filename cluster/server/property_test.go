// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/tests/rig/testenv"
)

// reasons is a fencer that notes why it was asked to fence mount 7. It cannot fence others.
type reasons struct {
	mu   sync.Mutex
	list []string
}

func (f *reasons) Fence(_ context.Context, r server.Request) error {
	if r.Rid != 7 {
		return syscall.EIO
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.list = append(f.list, r.Reason)
	return nil
}

// TestProperty07_OneMountIsFencedForTwoReasons: it led before, which a server that cannot start
// finds, and does not come back as a client, which the next one finds.
func TestProperty07_OneMountIsFencedForTwoReasons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		must(t, v.mount(s, 7, 0, nil).open(t.Context()))
		s.Stop()
		var f reasons
		fences := server.NewFenceTable(server.FenceOptions{Fencer: &f})
		_, err := v.tryStart(func(o *server.Options) {
			o.Fences = fences
			o.Suspects = func() ([]quorum.Suspect, bool, error) {
				return []quorum.Suspect{{Rid: 7, Term: 1}, {Rid: 8, Term: 1}}, false, nil
			}
		})
		if err == nil {
			t.Error("started beside mount 8")
		}
		s = v.start(func(o *server.Options) { o.Fences = fences })
		time.Sleep(31 * time.Second)
		f.mu.Lock()
		if want := []string{server.ReasonLeader, server.ReasonRecovery}; !slices.Equal(f.list, want) {
			t.Errorf("fenced for %q, want %q", f.list, want)
		}
		f.mu.Unlock()
		if l := s.Fences().List(); len(l) != 0 || s.Metrics().Mounts != 0 || s.Err() != nil {
			t.Errorf("requests %+v, %d mounts, the server ended with %v", l, s.Metrics().Mounts, s.Err())
		}
		s.Stop()
	})
}

// TestProperty18_FarewellWaitsForLockRecovery: a mount leaves while the new server still asks for
// its locks.
func TestProperty18_FarewellWaitsForLockRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		asked := make(chan func([]byte, error), 1)
		l := v.cluster.Dial(testcluster.ClientOptions{Rid: 7, Handle: map[format.NetCmd]rpc.Handler{
			format.CmdLockRecover: func(_ uint64, _ []byte, reply func([]byte, error)) { asked <- reply },
		}})
		_, err := l.GetLogTrees(t.Context())
		must(t, err)
		s.Stop()

		s = v.start()
		reply := <-asked
		left := make(chan error, 1)
		go func() { left <- l.Farewell(context.Background()) }()
		time.Sleep(10 * time.Second)
		if len(left) > 0 {
			t.Fatal("left before its locks were known")
		}
		reply(rpc.EncodeLocks([]format.NetLock{
			{Key: lock.InodeGroup(5).Start(), OldMode: format.LockWrite, NewMode: format.LockWrite, WriteSeq: 9},
		}), nil)
		(<-asked)(rpc.EncodeLocks(nil), nil)
		must(t, <-left)
		if st := s.LockStats(); st.Locks != 0 || st.Recovering != 0 {
			t.Errorf("after the mount has left: %+v", st)
		}
		s.Stop()
		v.audit()
	})
}

// TestProperty34_RepeatedToTheNextServer loses each answer with its server. The next one knows that
// the transaction was committed, or opened, and that the search log was taken.
func TestProperty34_RepeatedToTheNextServer(t *testing.T) {
	testenv.Slow(t)
	v := newVolume(t, 1)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	next := func() {
		t.Helper()
		s.Stop()
		s = v.start()
		m.reconnect(s)
	}
	taken := 0
	for range 6 {
		must(t, m.open(t.Context()))
		opened := m.lt
		next()
		must(t, m.open(t.Context()))
		if m.lt != opened {
			t.Errorf("opened %+v, the next server opens %+v", opened, m.lt)
		}
		must(t, m.write(5, 40000))
		if m.lt.SrchFile.Blocks >= format.SrchRotateBlocks {
			taken++
		}
		must(t, m.commit(t.Context(), 1))
		committed := v.readSuper()
		next()
		must(t, m.l.CommitLogTrees(t.Context(), &m.lt))
		if sup := v.readSuper(); sup.LogsRoot != committed.LogsRoot || sup.SrchRoot != committed.SrchRoot {
			t.Error("the repeated commit has changed something")
		}
		v.audit()
	}
	files := 0
	var from format.Key
	must(t, btree.Walk(v.newCache(), &v.readSuper().SrchRoot, &from, &format.KeyMax,
		func(*btree.Item) error { files++; return nil }))
	if files != taken || taken < 2 {
		t.Errorf("%d search logs were full, %d are there", taken, files)
	}
}

// TestProperty36_OpenedLogTreesAreOnDisk fails writes and flushes while transactions are opened.
// What a mount hears of survives a power cut at that moment.
func TestProperty36_OpenedLogTreesAreOnDisk(t *testing.T) {
	v := newVolumeOf(t, 1, metaBlocks, 40000)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	r := rand.New(rand.NewPCG(36, 1))
	failed := 0
	for range 12 {
		v.meta.SetFault(func(op simdisk.FaultOp) error {
			if (op.Write || op.Flush) && r.IntN(8) == 0 {
				return simdisk.ErrInjected
			}
			return nil
		})
		for m.open(t.Context()) != nil {
			failed++
		}
		v.meta.SetFault(nil)
		if _, trees := v.on(v.meta.Crash(r, 0)).audit(); trees[0] != m.lt {
			t.Fatalf("opened %+v, after a power cut there is %+v", m.lt, trees[0])
		}
		must(t, m.write(300, 100)) // so much is freed that it takes several commits to come back
		must(t, m.remove(290))
		must(t, m.commit(t.Context(), 1))
	}
	if failed == 0 {
		t.Error("no fault was seen")
	}
}

// TestProperty39_ServerStartsWithFullFreedLists: the heads of both lists of freed blocks are full,
// and one of the lists to allocate from has next to nothing.
func TestProperty39_ServerStartsWithFullFreedLists(t *testing.T) {
	v := newVolume(t, 1)
	sup, c := v.readSuper(), v.newCache()
	w := c.NewWriter()
	pair := alloc.NewPair(c, w, sup.ServerMetaAvail[0], sup.ServerMetaFreed[0])
	tx := &btree.Tx{Cache: c, Writer: w, Alloc: pair}
	for i := range sup.ServerMetaFreed {
		sup.ServerMetaFreed[i] = format.AllocList{}
		must(t, alloc.FillList(tx, &sup.ServerMetaFreed[i], &sup.MetaAlloc[0], format.AllocListNr, format.AllocListNr))
	}
	must(t, w.Write())
	sup.ServerMetaAvail = [2]format.AllocList{pair.Avail(), pair.Freed()}
	pair.Close()
	must(t, block.WriteSuper(v.meta, sup))
	v.audit()

	s := v.start()
	m := v.mount(s, 7, 0, nil)
	for range 5 {
		must(t, m.open(t.Context()))
		must(t, m.write(10, 100))
		must(t, m.commit(t.Context(), 1))
	}
	s.Stop()
	must(t, s.Err())
	if sup, _ := v.audit(); max(sup.ServerMetaFreed[0].TotalNr, sup.ServerMetaFreed[1].TotalNr) >= format.AllocListNr {
		t.Errorf("freed blocks are not used: %+v", sup.ServerMetaFreed)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// largeMeta is so many metadata blocks that two mounts are not low on them.
const largeMeta = 100_000

// TestReopen: the commit of a transaction opens the next one, in one server commit, if the mount
// can cope with that.
func TestReopen(t *testing.T) {
	for _, flags := range []uint64{0, format.NetGreetingReopen} {
		v := newVolumeOf(t, 1, largeMeta, dataBlocks)
		s := v.start()
		m := v.mount(s, 7, flags, nil)
		must(t, m.open(t.Context()))
		opens := uint64(0)
		for range 20 {
			before := s.Metrics().Commits
			must(t, m.write(10, 10))
			must(t, m.remove(3))
			must(t, m.commit(t.Context(), 1))
			last := m.lt
			must(t, m.l.CommitLogTrees(t.Context(), &last)) // a resend
			must(t, m.open(t.Context()))
			if m.lt.GetTransSeq <= last.GetTransSeq || m.lt.CommitTransSeq != last.GetTransSeq {
				t.Fatalf("after %+v opened %+v", last, m.lt)
			}
			opens += s.Metrics().Commits - before - 2 // one for the resend
		}
		if want := 20 * (1 - flags/format.NetGreetingReopen); opens != want {
			t.Errorf("flags %d: %d commits to open 20 transactions, want %d", flags, opens, want)
		}
		v.audit()
		must(t, m.l.Farewell(t.Context()))
		if _, trees := v.audit(); len(trees) != 1 || trees[0].Flags != format.LogTreesFinalized {
			t.Errorf("log trees %+v", trees)
		}
	}
}

// TestReopenTakesFreedBlocks: what a mount has freed returns to the volume before long.
func TestReopenTakesFreedBlocks(t *testing.T) {
	v := newVolumeOf(t, 1, largeMeta, dataBlocks)
	m := v.mount(v.start(), 7, format.NetGreetingReopen, nil)
	taken := 0
	var freed uint64
	for range 400 {
		must(t, m.open(t.Context()))
		if m.lt.MetaFreed.TotalNr < freed {
			taken++
		}
		freed = m.lt.MetaFreed.TotalNr
		if freed > 600 || m.lt.MetaAvail.FirstNr < 4000 {
			t.Fatalf("log trees %+v", m.lt)
		}
		must(t, m.write(3, 0))
		must(t, m.commit(t.Context(), 1))
	}
	if taken == 0 || taken > 10 {
		t.Errorf("freed blocks were taken %d times", taken)
	}
	v.audit()
}

// TestReopenWaitsForMerge: a log merge still finds a moment without open transactions.
func TestReopenWaitsForMerge(t *testing.T) {
	v := newVolumeOf(t, 1, largeMeta, dataBlocks)
	var force atomic.Bool
	s := v.start(func(o *server.Options) {
		o.ForceMerge = func() bool { return force.Swap(false) }
	})
	m := v.mount(s, 7, format.NetGreetingReopen, nil)
	must(t, m.open(t.Context()))
	must(t, m.write(3, 0))
	force.Store(true)
	must(t, m.commit(t.Context(), 1))
	must(t, m.open(t.Context()))
	if m.lt.Nr != 2 {
		t.Errorf("no merge began: %+v", m.lt)
	}
	if _, err := m.l.GetLogMerge(t.Context()); err != nil {
		t.Error(err)
	}
	v.audit()
}

// TestReopenOfReplacedServer: a server that was replaced does not give out the transaction that it
// opened.
func TestReopenOfReplacedServer(t *testing.T) {
	v := newVolumeOf(t, 1, largeMeta, dataBlocks)
	var over atomic.Bool
	s := v.start(func(o *server.Options) {
		o.Check = func() error {
			if over.Load() {
				return syscall.ESTALE
			}
			return nil
		}
	})
	m := v.mount(s, 7, format.NetGreetingReopen, nil)
	must(t, m.open(t.Context()))
	must(t, m.write(3, 0))
	must(t, m.commit(t.Context(), 1))
	over.Store(true)
	if err := m.open(t.Context()); !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("open: %v", err)
	}
	<-s.Done()
}

// TestReopenAsksAgain: a mount ignores SYNC_LOG_TREES while it commits. If that commit opens a
// transaction that a log merge waits for, the server repeats the request.
func TestReopenAsksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolumeOf(t, 1, largeMeta, dataBlocks)
		var force atomic.Bool
		var asked atomic.Int64
		s := v.start(func(o *server.Options) { o.ForceMerge = func() bool { return force.Swap(false) } })
		m := v.mount(s, 7, format.NetGreetingReopen, map[format.NetCmd]rpc.Handler{
			format.CmdSyncLogTrees: func(_ uint64, _ []byte, reply func([]byte, error)) {
				asked.Add(1)
				reply(nil,
					nil)
			},
		})
		other := v.mount(s, 8, 0, nil)
		must(t, m.open(t.Context()))
		must(t, m.write(3, 0))
		must(t, m.commit(t.Context(), 1))
		force.Store(true)
		opened := make(chan error, 1)
		go func() { opened <- other.open(t.Context()) }()
		time.Sleep(50 * time.Millisecond)
		must(t, m.open(t.Context()))
		time.Sleep(50 * time.Millisecond)
		if n := asked.Load(); n != 2 {
			t.Errorf("the mount was asked %d times", n)
		}
		must(t, m.commit(t.Context(), 1))
		must(t, <-opened)
		if _, running := v.mergeStatus(); !running {
			t.Error("no merge began")
		}
		v.audit()
	})
}

// TestOpenAfterFailedRefill: the second commit of a GET_LOG_TREES fails. The repeated request has
// to return the allocators as that commit left them, not as the last super block has them.
func TestOpenAfterFailedRefill(t *testing.T) {
	v := newVolumeOf(t, 1, largeMeta, 1<<21)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	for range 2 { // the first tree of extents changes its owner as a whole
		must(t, m.open(t.Context()))
		for range 2 * 4200 { // more extents than one commit moves
			start, _, err := m.data.Alloc(m.tx, 1)
			must(t, err)
			if start%2 == 0 {
				must(t, m.data.Free(m.tx, start, 1))
			} else {
				m.own(start, 1)
			}
		}
		must(t, m.commit(t.Context(), 1))
	}
	var supers atomic.Int64
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Write && op.Off == block.SuperOff && supers.Add(1) == 2 {
			return simdisk.ErrInjected
		}
		return nil
	})
	if err := m.open(t.Context()); !errors.Is(err, syscall.EIO) {
		t.Fatalf("open: %v", err)
	}
	must(t, m.open(t.Context()))
	must(t, m.commit(t.Context(), 1))
	v.audit()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"scoutfs/cluster/server"
	"scoutfs/format"
)

// TestMetadataShared lets one mount after the other come to a volume whose free
// metadata blocks the first ones have: each gets some of theirs.
func TestMetadataShared(t *testing.T) {
	v := newVolumeOf(t, 1, 16000, dataBlocks)
	s := v.start(func(o *server.Options) { o.ShareWait = time.Minute })
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var all []*worker
	for rid := range format.Rid(12) {
		all = append(all, v.worker(ctx, &wg, s, 20+rid))
	}
	cancel()
	wg.Wait()
	v.audit()
	for _, w := range all {
		must(t, w.l.Farewell(t.Context()))
	}
	v.audit()
}

// A mount must not take what another one has donated, before the one that waits for it has come.
func TestEachMountDonatesMetadata(t *testing.T) {
	v := newVolumeOf(t, 1, 16000, dataBlocks)
	s := v.start()
	mounts := []*mount{v.mount(s, 7, 0, nil), v.mount(s, 8, 0, nil)}
	for _, m := range mounts {
		must(t, m.open(t.Context()))
		must(t, m.commit(t.Context(), 1))
	}
	must(t, s.LackMeta(t.Context(), 9))
	for i, m := range mounts {
		had := m.lt.MetaAvail.TotalNr
		must(t, m.open(t.Context()))
		if has := m.lt.MetaAvail.TotalNr; has > (had+1)/2 {
			t.Errorf("mount %d had %d blocks, and has %d", i, had, has)
		}
		must(t, m.commit(t.Context(), 1))
	}
	v.audit()
}

// TestSilentHolder has a mount that has all data blocks and does not commit when it
// is asked to: a mount that has none goes on without, and gets some once that one commits.
func TestSilentHolder(t *testing.T) {
	v := newVolumeOf(t, 1, metaBlocks, 500000)
	s := v.start()
	holder, starved := v.mount(s, 7, 0, nil), v.mount(s, 8, 0, nil)
	must(t, holder.open(t.Context()))
	must(t, starved.open(t.Context()))
	if starved.lt.DataAvail.TotalLen != 0 || starved.lt.DataAvail.Flags&format.AllocFlagLow == 0 {
		t.Errorf("data space %+v while another one has it all", starved.lt.DataAvail)
	}
	must(t, starved.commit(t.Context(), 1))
	must(t, holder.write(5, 0))
	must(t, holder.commit(t.Context(), 1))
	v.audit()
}

// TestMergeWithoutFreeExtents: all free metadata blocks are in the lists of the server and of
// mounts. A merge gets blocks of the server, and ends without any commit of a mount.
func TestMergeWithoutFreeExtents(t *testing.T) {
	v := newVolumeOf(t, 1, 19200, dataBlocks)
	s := v.start()
	w := newWriter(v, 5, 500)
	m := v.workers(s, 1)[0]
	w.transaction(m, 300)
	must(t, m.open(t.Context())) // starts the merge, because metadata is low
	other := v.mount(s, 7, 0, nil)
	for range 20 { // each transaction takes half of the free extents
		must(t, other.open(t.Context()))
		must(t, other.commit(t.Context(), 1))
	}
	if free := s.Super().MetaAlloc; free[0].TotalLen+free[1].TotalLen >= 64 {
		t.Fatalf("free extents suffice for a merge request: %+v", free)
	}
	m.mergeAll(w.r, s, 50)
	w.merged()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

// These tests look inside, because no request makes such items yet.

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startFresh(t *testing.T) *Server {
	meta := simdisk.New(100000<<format.LargeShift, simdisk.Options{Name: "meta"})
	data := simdisk.New(1<<32, simdisk.Options{Name: "data"})
	sup, err := mkfs.Format(meta, data, mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:7000")}, AllowSmall: true})
	check(t, err)
	s, err := Start(t.Context(), Options{Meta: meta, Data: data, Super: sup, Rid: 1, Term: 1, CacheBudget: 32 << 20})
	check(t, err)
	t.Cleanup(s.Stop)
	return s
}

// lists makes a pair of lists for an item of a mount.
func lists(h *store.Hold) (avail, freed format.AllocList, err error) {
	if err = alloc.FillList(&h.Tx, &avail, h.MetaAvail(), 10, 10); err != nil {
		return avail, freed, err
	}
	err = alloc.FillList(&h.Tx, &freed, h.MetaAvail(), 5, 5)
	return avail, freed, err
}

// free is the free metadata that statfs counts.
func free(t *testing.T, s *Server) uint64 {
	t.Helper()
	st, err := s.volume.statfs(context.Background(), 0)
	check(t, err)
	return st.FreeMeta
}

// TestProperty65_CompactionOfADeadMountLosesNoBlock makes the compaction of a dead mount pending
// again, with all that it has reached.
func TestProperty65_CompactionOfADeadMountLosesNoBlock(t *testing.T) {
	s := startFresh(t)
	var want []format.SrchCompact
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		for id := range uint64(3) {
			c := format.SrchCompact{ID: 100 + id, Nr: 1, Flags: format.SrchCompactSorted}
			var err error
			if c.MetaAvail, c.MetaFreed, err = lists(h); err != nil {
				return err
			}
			c.In[0].Pos = 7
			rid := format.Rid(5 + id%2) // the second is another mount's
			key := format.KeySrchBusy(rid, c.ID)
			if err := h.Insert(&s.store.Super().SrchRoot, &key, format.Bytes(&c)); err != nil {
				return err
			}
			want = append(want, c)
		}
		return nil
	}))
	before := free(t, s)
	check(t, s.reclaim(t.Context(), 5))
	for i, key := range []format.Key{
		format.KeySrchPending(100), format.KeySrchBusy(6, 101), format.KeySrchPending(102),
	} {
		it, err := btree.Lookup(s.cache, &s.Super().SrchRoot, &key, nil)
		check(t, err)
		if c, _ := format.Load[format.SrchCompact](it.Val); c != want[i] {
			t.Errorf("%v: %+v", key, c)
		}
	}
	if n := countItems(t, s.cache, &s.Super().SrchRoot); n != 3 {
		t.Errorf("%d items", n)
	}
	// A few list blocks moved, no entry was lost.
	if after := free(t, s); after+10 < before {
		t.Errorf("%d blocks are free, %d were", after, before)
	}
}

// TestSplitCompaction has a compaction fail for so long that its files go on alone. Its
// lists stay with the first. While another compaction has the id of a part it stays whole.
func TestSplitCompaction(t *testing.T) {
	s := startFresh(t)
	file := func(b format.Blkno) format.SrchFile {
		return format.SrchFile{Ref: format.BlockRef{Blkno: b, Seq: 1}, Blocks: 1, Height: 1}
	}
	c := format.SrchCompact{ID: 100, Nr: 2, Flags: format.SrchCompactSorted, Out: file(300)}
	c.In[0], c.In[1] = format.SrchInput{File: file(100), Pos: 7}, format.SrchInput{File: file(200), Blk: 1}
	other := format.SrchCompact{ID: 300, Nr: 1, Flags: format.SrchCompactDelete}
	root, busy, others := &s.store.Super().SrchRoot, format.KeySrchBusy(5, 100), format.KeySrchBusy(6, 300)
	check(t, s.store.Update(t.Context(), func(h *store.Hold) (err error) {
		if c.MetaAvail, c.MetaFreed, err = lists(h); err != nil {
			return err
		}
		return errors.Join(h.Insert(root, &busy, format.Bytes(&c)), h.Insert(root, &others, format.Bytes(&other)))
	}))
	fail := func() {
		t.Helper()
		s.compact.backoffs.Store(c.ID, backoff{since: time.Now().Add(-splitAfter)})
		check(t, s.compact.commit(t.Context(), 5, &format.SrchCompact{ID: 100, Flags: format.SrchCompactError}))
	}
	has := func(want ...format.SrchCompact) {
		t.Helper()
		if n := countItems(t, s.cache, &s.Super().SrchRoot); n != len(want) {
			t.Errorf("%d items, want %d", n, len(want))
		}
		for _, w := range want {
			key := format.KeySrchPending(w.ID)
			it, err := btree.Lookup(s.cache, &s.Super().SrchRoot, &key, nil)
			check(t, err)
			if got, _ := format.Load[format.SrchCompact](it.Val); got != w {
				t.Errorf("%+v, want %+v", got, w)
			}
		}
	}
	again := func() {
		t.Helper()
		check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
			whole := format.KeySrchPending(100)
			return errors.Join(h.Delete(root, &whole), h.Insert(root, &busy, format.Bytes(&c)))
		}))
		fail()
	}
	fail()
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error { return s.compact.release(h, 6) }))
	has(c, other)
	again()
	has(c, other)
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		pending := format.KeySrchPending(300)
		return h.Delete(root, &pending)
	}))
	again()
	part := func(phase uint8, b format.Blkno) format.SrchCompact {
		p := format.SrchCompact{ID: uint64(b), Nr: 1, Flags: phase}
		p.In[0].File = file(b)
		return p
	}
	first := part(format.SrchCompactSorted, 100)
	first.MetaAvail, first.MetaFreed = c.MetaAvail, c.MetaFreed
	has(first, part(format.SrchCompactSorted, 200), part(format.SrchCompactDelete, 300))
}

// TestTreesTooHighToMove takes free extents back from a damaged log tree, whose tree of them is
// higher than any can be: that ends, and the server's own tree is as before.
func TestTreesTooHighToMove(t *testing.T) {
	s := startFresh(t)
	free := s.Super().DataAlloc
	src := format.AllocRoot{Root: format.BtreeRoot{Ref: format.BlockRef{Blkno: 5000, Seq: 1}, Height: 207}}
	err := s.store.UpdateUntil(t.Context(), func(h *store.Hold) (bool, error) {
		return h.MoveData(&s.store.Super().DataAlloc, &src, alloc.MoveOptions{})
	})
	if !errors.As(err, new(*format.CorruptError)) {
		t.Errorf("moved: %v", err)
	}
	if s.Super().DataAlloc != free {
		t.Errorf("free extents %+v, were %+v", s.Super().DataAlloc, free)
	}
}

func countItems(t *testing.T, c *block.Cache, root *format.BtreeRoot) (n int) {
	t.Helper()
	var from format.Key
	check(t, btree.Walk(c, root, &from, &format.KeyMax, func(*btree.Item) error {
		n++
		return nil
	}))
	return n
}

// TestReclaimMerge turns the merge requests of a dead mount into ranges.
func TestReclaimMerge(t *testing.T) {
	s := startFresh(t)
	status := format.MergeStatus{NrRequests: 3, NrComplete: 1, Seq: 50}
	skey := format.Key{Zone: format.ZoneMergeStatus}
	start := func(i uint64) format.Key { return format.KeyInode(format.Ino(1000 * i)) }
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		if err := h.Insert(&s.store.Super().LogMerge, &skey, format.Bytes(&status)); err != nil {
			return err
		}
		for i := range uint64(3) {
			req := format.MergeRequest{Start: start(i), End: start(i + 1), Rid: format.Rid(5 + i%2), Seq: 60 + i}
			var err error
			if req.MetaAvail, req.MetaFreed, err = lists(h); err != nil {
				return err
			}
			key := format.Key{Zone: format.ZoneMergeRequest, First: uint64(req.Rid), Second: req.Seq}
			if err := h.Insert(&s.store.Super().LogMerge, &key, format.Bytes(&req)); err != nil {
				return err
			}
		}
		return nil
	}))
	before := free(t, s)
	check(t, s.reclaim(t.Context(), 5))
	root := &s.Super().LogMerge
	for _, i := range []uint64{0, 2} {
		key := start(i)
		key.Zone = format.ZoneMergeRange
		it, err := btree.Lookup(s.cache, root, &key, nil)
		check(t, err)
		if r, _ := format.Load[format.MergeRange](it.Val); r != (format.MergeRange{Start: start(i),
			End: start(i + 1)}) {
			t.Errorf("range %+v", r)
		}
	}
	it, err := btree.Lookup(s.cache, root, &skey, nil)
	check(t, err)
	if st, _ := format.Load[format.MergeStatus](it.Val); st != (format.MergeStatus{NrRequests: 1,
		NrComplete: 1, Seq: 50}) {
		t.Errorf("status %+v", st)
	}
	if n := countItems(t, s.cache, root); n != 4 {
		t.Errorf("%d items", n)
	}
	if after := free(t, s); after+10 < before {
		t.Errorf("%d blocks are free, %d were", after, before)
	}
}

// TestProperty25_LogTreesOfNobodyHoldNothingBack: the open log tree of a mount that has no item
// does not count for the last sequence number, and the next server makes it final.
func TestProperty25_LogTreesOfNobodyHoldNothingBack(t *testing.T) {
	s := startFresh(t)
	check(t, s.greet(5, 0, netip.AddrPort{}, true))
	_, err := s.logs.open(t.Context(), 5)
	check(t, err)
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		key := format.KeyMountedClient(5)
		s.deleteMountedLocked(5)
		return h.Delete(&s.store.Super().MountedClients, &key)
	}))
	if last, err := s.logs.lastSeq(); err != nil || last != s.Seq()-1 {
		t.Errorf("last seq %d, %v, want %d", last, err, s.Seq()-1)
	}
	s.Stop()
	o := s.o
	o.Term, o.Fences, o.Cache = 2, nil, nil
	s, err = Start(t.Context(), o)
	check(t, err)
	defer s.Stop()
	for {
		var final bool
		check(t, store.WalkLogTrees(s.cache, &s.Super().LogsRoot, func(lt *format.LogTrees) error {
			final = lt.Flags&format.LogTreesFinalized != 0
			return nil
		}))
		if final {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// TestGreetingIsOverWhenAttached asks which inodes are open while a mount that
// the last server knew has greeted, but cannot be asked yet.
func TestGreetingIsOverWhenAttached(t *testing.T) {
	s := startFresh(t)
	s.store.Lock()
	s.putMountedLocked(7, format.MountedClient{})
	s.store.Unlock()
	s.startRecovery()
	check(t, s.greet(7, 0, netip.AddrPort{}, false))
	check(t, s.greet(8, 0, netip.AddrPort{}, true))
	s.opens.request(8, format.NetOpenInoMapArgs{Group: 1}, func(format.NetOpenInoMap, error) {
		t.Error("answered without mount 7")
	})
	asked := func() int {
		s.opens.mu.Lock()
		defer s.opens.mu.Unlock()
		return len(s.opens.asks)
	}
	if asked() != 0 {
		t.Error("asked while mount 7 cannot be")
	}
	s.attach(7, netip.AddrPort{})
	if asked() != 1 {
		t.Error("not asked when mount 7 can be")
	}
}

// TestWindowEndsDuringGreeting: a mount got no response to its first greeting. Its reconnect window
// ends while the server answers the next one.
func TestWindowEndsDuringGreeting(t *testing.T) {
	s := startFresh(t)
	check(t, s.greet(7, 0, netip.AddrPort{}, true))
	s.linkChanged(7, netip.AddrPort{}, false)
	check(t, s.greet(7, 0, netip.AddrPort{}, true))
	s.reconnectExpired(7, netip.AddrPort{})
	s.attach(7, netip.AddrPort{})
	if l := s.Fences().List(); !s.knows(7) || len(l) != 0 {
		t.Errorf("the mount is %s, requests: %+v", s.members.state(7), l)
	}
	s.linkChanged(7, netip.AddrPort{}, false)
	s.reconnectExpired(7, netip.AddrPort{})
	if s.knows(7) {
		t.Error("it is not reclaimed after it has gone")
	}
}

// TestLostAfterReclaim loses the connection of mounts that the volume does not
// know any more: they need no fence.
func TestLostAfterReclaim(t *testing.T) {
	s := startFresh(t)
	s.attach(7, netip.AddrPort{})
	s.requestFence(7, netip.AddrPort{})
	if l := s.Fences().List(); len(l) != 0 {
		t.Errorf("requests %+v", l)
	}
	if len(queryAll(s.members, (*membership.Table).Greeters)) != 0 {
		t.Error("it is still asked for open inodes")
	}
}

// TestLocksAfterReclaim: a mount asks for a lock, and tells a new server which it has, while it is
// removed. It gets none: that would never be released.
func TestLocksAfterReclaim(t *testing.T) {
	s := startFresh(t)
	held := format.NetLock{NewMode: format.LockWrite}
	s.locks.request(7, 1, held, func(format.NetLock, error) {})
	s.locks.startRecovery([]format.Rid{7})
	s.locks.recovered(7, []format.NetLock{held}, nil)
	if st := s.LockStats(); st.Locks != 0 {
		t.Errorf("%+v", st)
	}
}

// TestGatherInParts makes the log trees of several mounts final while the
// commit has little room: it is done in several, and the merge starts at the end.
func TestGatherInParts(t *testing.T) {
	s := startFresh(t)
	const mounts = 4
	for rid := format.Rid(5); rid < 5+mounts; rid++ {
		check(t, s.greet(rid, 0, netip.AddrPort{}, true))
		lt, err := s.logs.open(t.Context(), rid)
		check(t, err)
		check(t, s.store.Update(t.Context(), func(h *store.Hold) error { // as if the mount had written it
			key := format.KeyInode(1)
			return h.Insert(&lt.ItemRoot, &key, nil)
		}))
		check(t, s.logs.commit(t.Context(), rid, &lt))
	}
	s.logs.quiesce.forced = true
	parts := 0
	for done := false; !done; parts++ {
		check(t, s.store.Update(t.Context(), func(h *store.Hold) (err error) {
			h.Limit(rotateRoom)
			done, err = (&openTransReq{l: &s.logs, rid: 5}).prepareMerge(h, new(format.LogTrees))
			return err
		}))
	}
	nr := make(map[format.Rid]uint64)
	check(t, store.WalkLogTrees(s.cache, &s.Super().LogsRoot, func(lt *format.LogTrees) error {
		nr[lt.Rid]++
		if final := lt.Flags&format.LogTreesFinalized != 0; lt.Nr != nr[lt.Rid] || final != (lt.Nr == 1) ||
			final == lt.ItemRoot.Ref.IsNull() {
			t.Errorf("log trees %+v", lt)
		}
		return nil
	}))
	if n := countItems(t, s.cache, &s.Super().LogMerge); parts <= mounts || len(nr) != mounts || n != 2 {
		t.Errorf("%d commits, log trees %v, %d items of the merge", parts, nr, n)
	}
}

// fragment takes pairs of blocks from the mount's allocator, frees the first of each and puts the
// other back.
func fragment(h *store.Hold, lt *format.LogTrees, pairs int) error {
	for range pairs {
		start, _, err := alloc.TakeExtent(&h.Tx, &lt.DataAvail, 2)
		if err == nil {
			err = alloc.InsertExtent(&h.Tx, &lt.DataFreed, start, 1)
		}
		if err == nil {
			err = alloc.InsertExtent(&h.Tx, &lt.DataAvail, start+1, 1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// TestProperty24_FragmentedMountIsReclaimedInParts takes the allocators of a dead mount back, whose
// extents are single blocks, while each commit has little room.
func TestProperty24_FragmentedMountIsReclaimedInParts(t *testing.T) {
	s := startFresh(t)
	check(t, s.greet(5, 0, netip.AddrPort{}, true))
	lt, err := s.logs.open(t.Context(), 5)
	check(t, err)
	total := lt.DataAvail.TotalLen
	// as if the mount had done it
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error { return fragment(h, &lt, 3000) }))
	check(t, s.logs.commit(t.Context(), 5, &lt))
	parts := map[uint64]bool{} // by what was free after each
	rids := []format.Rid{5}
	for done, left := false, rotateRoom; !done; left += 2 {
		check(t, s.store.Update(t.Context(), func(h *store.Hold) (err error) {
			h.Limit(left)
			done, err = s.reclaimLocked(h, rids, rids)
			return err
		}))
		parts[s.Super().DataAlloc.TotalLen] = true
	}
	if free := s.Super().DataAlloc.TotalLen; free != total || len(parts) < 2 {
		t.Errorf("%d of %d blocks came back, in %d parts", free, total, len(parts))
	}
	if n := countItems(t, s.cache, &s.Super().MountedClients); n != 0 {
		t.Errorf("%d mounts are left", n)
	}
}

// TestProperty49_SplicingTakesManyCommits has more results of a merge than a commit has room
// for. No mount gets a piece of the merge before all are in their places.
func TestProperty49_SplicingTakesManyCommits(t *testing.T) {
	s := startFresh(t)
	for rid := format.Rid(5); rid < 7; rid++ {
		check(t, s.greet(rid, 0, netip.AddrPort{}, true))
		_, err := s.logs.open(t.Context(), rid)
		check(t, err)
	}
	todo := format.KeyInode(7000)
	check(t, s.AddLogTrees(t.Context(), []format.Rid{9}, func(seq uint64) []btree.Item {
		return []btree.Item{{Key: todo, Seq: seq, Val: []byte("new")}}
	}, func([]byte) {}))
	check(t, s.StartMerge(t.Context()))
	const results = 60
	for i := range uint64(results) {
		check(t, s.store.Update(t.Context(), func(h *store.Hold) (err error) {
			c := format.MergeComplete{
				Root: s.store.Super().FSRoot, Start: format.KeyInode(format.Ino(i)), Rid: 5, Seq: 1000 + i,
			}
			c.End = c.Start
			if c.MetaAvail, c.MetaFreed, err = lists(h); err != nil {
				return err
			}
			key := format.KeyMergeComplete(c.Seq)
			return h.Insert(&s.store.Super().LogMerge, &key, format.Bytes(&c))
		}))
	}
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		st, err := runningMerge(h)
		if err != nil {
			return err
		}
		st.NrComplete = results
		return storeMergeStatus(h, &st)
	}))
	state := func() (results, blocks, requests int) { // blocks: results whose blocks are not the server's yet
		var from format.Key
		check(t, btree.Walk(s.cache, &s.Super().LogMerge, &from, &format.KeyMax, func(it *btree.Item) error {
			switch it.Key.Zone {
			case format.ZoneMergeRequest:
				requests++
			case format.ZoneMergeComplete:
				results++
				if c, _ := format.Load[format.MergeComplete](it.Val); !c.MetaAvail.Ref.IsNull() {
					blocks++
				}
			}
			return nil
		}))
		return results, blocks, requests
	}
	before := free(t, s)
	parts := map[int]bool{} // by how many results had blocks
	for n, left := results, spliceRoom; n > 0; left += 2 {
		err := s.store.Update(t.Context(), func(h *store.Hold) error {
			h.Limit(left)
			return (&mergeReq{m: &s.merge, rid: 5}).step(h)
		})
		if errors.Is(err, errLook) { // all is done, and there is a piece to be handed out
			err = s.store.Update(t.Context(), func(*store.Hold) error { return nil })
		}
		check(t, err)
		var blocks, requests int
		n, blocks, requests = state()
		parts[blocks] = true
		if n > 0 && requests > 0 {
			t.Fatalf("a piece was handed out while %d results were left", n)
		}
	}
	if len(parts) < 3 {
		t.Errorf("after commits so many results had blocks: %v", parts)
	}
	if req, err := s.merge.get(t.Context(), 6); err != nil || req.Start != todo {
		t.Errorf("the next piece: %+v, %v", req, err)
	}
	if after := free(t, s); after+50 < before {
		t.Errorf("%d blocks are free, %d were", after, before)
	}
}

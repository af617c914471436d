// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"scoutfs/alloc"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// borrower takes blocks from a store as mounts do, and writes nothing to them.
type borrower struct {
	t    *testing.T
	s    *store.Store
	used []uint64
}

// borrow takes n blocks in one commit.
func (b *borrower) borrow(n int) (got []uint64) {
	b.t.Helper()
	must(b.t, b.s.Update(b.t.Context(), func(h *store.Hold) error {
		var list format.AllocList
		if _, err := h.FillMeta(&list, uint64(n)); err != nil {
			return err
		}
		return alloc.WalkList(h.Cache, &list, func(ref format.BlockRef, entries []uint64) error {
			got = append(got, entries...)
			return h.FreeBlock(ref.Blkno)
		})
	}))
	if len(got) != n {
		b.t.Fatalf("got %d blocks of %d", len(got), n)
	}
	b.used = append(b.used, got...)
	return got
}

// free gives back the last n blocks of used.
func (b *borrower) free(n int) {
	b.t.Helper()
	for part := range slices.Chunk(b.used[len(b.used)-n:], 4000) {
		must(b.t, b.s.Update(b.t.Context(), func(h *store.Hold) error {
			for _, blkno := range part {
				if err := h.FreeBlock(format.Blkno(blkno)); err != nil {
					return err
				}
			}
			return nil
		}))
	}
	b.used = b.used[:len(b.used)-n]
}

// watchedPin is a pin with the borrowed blocks that it has to hold.
type watchedPin struct {
	store.Pin
	blocks map[uint64]bool
}

func (b *borrower) pin() *watchedPin {
	p := &watchedPin{blocks: map[uint64]bool{}}
	must(b.t, b.s.Pin(b.t.Context(), &p.Pin))
	for _, blkno := range b.used {
		p.blocks[blkno] = true
	}
	return p
}

func (p *watchedPin) verify(t *testing.T, got []uint64) {
	t.Helper()
	if i := slices.IndexFunc(got, func(b uint64) bool { return p.blocks[b] }); i >= 0 && p.State() == store.PinHolds {
		t.Fatalf("block %d of a pin was handed out", got[i])
	}
}

// A pin holds only the blocks of its view, however long it lasts and however scattered they are.
// When they are needed it ends, and no request for blocks fails or takes a second commit.
func TestPinHoldsUntilSpaceIsLow(t *testing.T) {
	v := newVolume(t, 30000)
	s, stop := v.start(store.Options{})
	b, r := &borrower{t: t, s: s}, rand.New(rand.NewPCG(1, 1))
	shuffle := func() { r.Shuffle(len(b.used), func(i, j int) { b.used[i], b.used[j] = b.used[j], b.used[i] }) }
	b.borrow(3000)
	large := b.pin()
	shuffle()
	b.free(2500)
	small := b.pin()
	b.free(500)
	for range testenv.Bulk(40) { // twice the device
		got := b.borrow(1500)
		large.verify(t, got)
		small.verify(t, got)
		b.free(1500)
	}
	if large.State() != store.PinHolds || small.State() != store.PinHolds {
		t.Fatalf("the pins have ended with most of the device free: %v, %v", large.State(), small.State())
	}
	free := func() uint64 { return s.Written().MetaAlloc[0].TotalLen + s.Written().MetaAlloc[1].TotalLen }
	for _, p := range []*watchedPin{large, small} {
		if p.State() != store.PinHolds {
			t.Fatal("the pin that holds fewer blocks has ended too")
		}
		for p.State() == store.PinHolds {
			before := free()
			got := b.borrow(200)
			large.verify(t, got)
			small.verify(t, got)
			if p.State() != store.PinHolds && (p.State() != store.PinLowSpace || before > uint64(len(p.blocks))+300) {
				t.Fatalf("a pin of %d blocks is in state %d with %d free ones", len(p.blocks), p.State(), before)
			}
		}
	}
	b.free(len(b.used))
	stop()
	v.check(v.meta)
}

// A pin that is asked for during a joint commit gets the super block of that commit, which may
// have made free extents of blocks that the one before still uses.
func TestPinWaitsForAJointCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, s, stop, w := startJoint(t)
		var p store.Pin
		done := make(chan error)
		ready := func() bool {
			go func() { done <- s.Pin(t.Context(), &p) }()
			synctest.Wait()
			return true
		}
		if !s.CommitJointly(w, ready, put(s, 2)) {
			t.Fatal("no joint commit")
		}
		after := s.Written()
		must(t, <-done)
		if p.Super() != after || s.Written() != after {
			t.Errorf("pinned super %d, written %d, want %d", p.Super().Hdr.Seq, s.Written().Hdr.Seq, after.Hdr.Seq)
		}
		stop()
		v.check(v.meta)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

func newBlocks() (*simdisk.Disk, Blocks) {
	d := simdisk.New(1<<20, simdisk.Options{Name: "meta"})
	return d, Blocks{d, 5, [16]byte{6}}
}

func add(t *testing.T, b Blocks, rids ...format.Rid) {
	t.Helper()
	if err := b.AddDead(rids...); err != nil {
		t.Error(err)
	}
}

func expectDead(t *testing.T, b Blocks, want ...format.Rid) {
	t.Helper()
	if got, err := b.Dead(); err != nil || !slices.Equal(got, want) {
		t.Errorf("dead are %v, %v, want %v", got, err, want)
	}
}

func TestDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, b := newBlocks()
		expectDead(t, b)
		add(t, b, 1, 2)
		add(t, b, 2, 3)
		expectDead(t, Blocks{d.Crash(rand.New(rand.NewPCG(1, 1)), 0), b.fsid, b.uuid}, 1, 2, 3)
		expectDead(t, Blocks{d, b.fsid + 1, b.uuid})
		expectDead(t, Blocks{d, b.fsid, [16]byte{7}})

		d.SetFault(func(op simdisk.FaultOp) error {
			if op.Write {
				return simdisk.ErrInjected
			}
			return nil
		})
		add(t, b, 3) // a repetition writes nothing
		if err := b.AddDead(4); !errors.Is(err, simdisk.ErrInjected) {
			t.Errorf("a write that fails returns %v", err)
		}
		d.SetFault(nil)

		d.Corrupt(int64(DeadBlkno)<<format.SmallShift+headSize, 1)
		expectDead(t, b)
		var many []format.Rid
		for i := range capacity[format.Rid]() {
			many = append(many, format.Rid(100+i))
		}
		add(t, b, many...)
		add(t, b, 9)
		expectDead(t, b, append(many[1:], 9)...)
	})
}

// TestTwoWriters lets a host write the list that it has read before another host added to it.
func TestTwoWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := newBlocks()
		time.AfterFunc(settleTime/2, func() {
			if err := write(b, DeadBlkno, 1, []format.Rid{2}); err != nil {
				t.Error(err)
			}
		})
		add(t, b, 1)
		expectDead(t, b, 2, 1)
	})
}

func TestRequests(t *testing.T) {
	_, b := newBlocks()
	addrs := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1"), {}}
	var list []Request
	for i, a := range addrs {
		list = append(list, NewRequest(format.Rid(i+1), a, "quorum_block_leader"))
	}
	if err := b.SetRequests(4, list); err != nil {
		t.Fatal(err)
	}
	got, err := b.Requests(4)
	if err != nil || !slices.Equal(got, list) {
		t.Fatalf("read %v, %v", got, err)
	}
	for i, r := range got {
		if r.Addr() != addrs[i] || r.Reason() != "quorum_block_leader" {
			t.Errorf("request %d has the address %v and the reason %q", i, r.Addr(), r.Reason())
		}
	}
	if got, err := b.Requests(5); err != nil || len(got) != 0 {
		t.Errorf("the next leader has the requests %v, %v", got, err)
	}
	expectDead(t, b)
}

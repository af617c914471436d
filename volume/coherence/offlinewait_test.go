// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"testing"
)

// TestUnlocked leaves out the pages of requests that wait for offline data: all of a read, the page
// of which a write fills a part, none of a write that bypasses pages.
func TestUnlocked(t *testing.T) {
	var a transfers
	const page = pageSize
	var last *Transfer
	for _, x := range []struct {
		Transfer
		off, n int64
	}{
		{Transfer{ino: 5}, 8 * page, page},
		{Transfer{ino: 5}, 2 * page, page},
		{Transfer{ino: 69}, 5 * page, page}, // in the same shard
		{Transfer{ino: 5, write: true}, 9*page + 10, 2 * page},
		{Transfer{ino: 5, write: true}, 12 * page, 2 * page},
		{Transfer{ino: 5, write: true, bypass: true}, 14 * page, 10},
		{Transfer{ino: 5}, 4 * page, page},
	} {
		_, _, changed := a.unlocked(5, nil)
		last = a.begin(&x.Transfer, x.off, x.n)
		last.Asleep(true)
		select {
		case <-changed:
		default:
			t.Errorf("no notification when %+v began to wait", x)
		}
	}
	last.Asleep(false)
	all := []byteRange{{0, maxOffset}}
	for _, x := range []struct{ ranges, free, continued []byteRange }{
		{all, []byteRange{
			{0, 2 * page}, {3 * page, 4 * page}, {5 * page, 8 * page}, {9 * page, 11 * page}, {12 * page, maxOffset},
		}, []byteRange{{4 * page, 5 * page}}},
		{[]byteRange{{2 * page, 3 * page}}, nil, nil},
		{[]byteRange{{2 * page, 4 * page}, {4 * page, 6 * page}},
			[]byteRange{{3 * page, 4 * page}, {5 * page, 6 * page}}, []byteRange{{4 * page, 5 * page}}},
	} {
		if free, continued, _ := a.unlocked(5, x.ranges); !slices.Equal(free, x.free) ||
			!slices.Equal(continued, x.continued) {
			t.Errorf("unlocked parts of %v: %v and %v, want %v and %v", x.ranges, free, continued, x.free, x.continued)
		}
	}
	_, _, changed := a.unlocked(5, all)
	last.End()
	<-changed
	if free, continued, _ := a.unlocked(5, []byteRange{{4 * page, 5 * page}}); len(free) != 1 || len(continued) != 0 {
		t.Errorf("a page is not free after its request has ended: %v, %v", free, continued)
	}
}

func TestTransfersOfThread(t *testing.T) {
	var k Cache
	var all []*Transfer
	for i, thread := range []int32{7, 0, 9, 7, 3, 9, 7, 1} {
		all = append(all, k.transfers.begin(&Transfer{ino: 5, tid: thread, write: i%3 == 2}, int64(i)*pageSize, 1))
	}
	for ended := range all {
		for i, x := range all {
			for thread := range int32(11) {
				want := i >= ended && thread == x.tid && !x.write
				if got := k.IsReading(5, thread, x.from, x.to); got != want {
					t.Errorf("after %d ends, thread %d reads page %d: %v, want %v", ended, thread, i, got, want)
				}
			}
		}
		all[ended].End()
	}
	if s := k.transfers.shard(5); len(s.list)+len(s.writes) > 0 {
		t.Errorf("%d transfers and %d writes are left", len(s.list), len(s.writes))
	}
}

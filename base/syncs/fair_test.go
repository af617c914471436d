// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestPoolLeavesHalf(t *testing.T) {
	p := FairPool{Size: 64}
	fill := func(user uint32) (n int) {
		for p.Take(user, 1) {
			n++
		}
		return n
	}
	if got := []int{fill(1), fill(2), fill(3), fill(1)}; !slices.Equal(got, []int{32, 16, 8, 0}) {
		t.Errorf("the users got %v", got)
	}
	if p.Take(4, 5) || !p.Take(4, 4) {
		t.Error("of 8 free units a user should get 4")
	}
	for user, n := range map[uint32]int{1: 32, 2: 16, 3: 8, 4: 4} {
		p.Give(user, n)
	}
	if n := fill(5); n != 32 || len(p.held) != 1 {
		t.Errorf("after all was returned a user got %d, and %d users are known", n, len(p.held))
	}
}

func TestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewFairSlots(2, 1)
		type task struct {
			user    uint32
			release func()
		}
		started := make(chan task, 100)
		var order []uint32
		var running []task
		collect := func() {
			for synctest.Wait(); len(started) > 0; {
				k := <-started
				order, running = append(order, k.user), append(running, k)
			}
		}
		for _, user := range []uint32{1, 1, 1, 1, 1, 2, 2, 3} {
			go func() { started <- task{user, s.Acquire(user)} }()
			collect()
		}
		if !slices.Equal(order, []uint32{1, 1, 2}) || !s.InUse() {
			t.Fatalf("at first the users %v run", order)
		}
		for len(running) > 0 {
			running[0].release()
			running = running[1:]
			collect()
		}
		if want := []uint32{1, 1, 2, 3, 1, 2, 1, 1}; !slices.Equal(order, want) {
			t.Errorf("the users ran in the order %v, want %v", order, want)
		}
		if s.InUse() || len(s.users) != 0 {
			t.Errorf("%d users are left", len(s.users))
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// TestFenceRequestEndsWithFarewell: a mount that is to be fenced comes back and leaves. It cannot
// be fenced any more, and need not be.
func TestFenceRequestEndsWithFarewell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		m := v.mount(s, 7, 0, nil)
		must(t, m.open(t.Context()))
		m.l.Cut()
		time.Sleep(lostAfter)
		if n := len(s.Fences().List()); n != 1 {
			t.Fatalf("%d requests", n)
		}
		m.l.Heal()
		must(t, m.l.Farewell(t.Context()))
		if list := s.Fences().List(); len(list) != 0 {
			t.Errorf("requests after the farewell: %+v", list)
		}
		time.Sleep(time.Minute)
		if err := s.Err(); err != nil {
			t.Errorf("the server ended: %v", err)
		}
		s.Stop()
	})
}

// TestLeavingHoldsNothingBack: a member that has to wait for the others before it may leave writes
// nothing any more, so they merge and see the newest changes.
func TestLeavingHoldsNothingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		var now mergeNow
		s := v.start(now.options(100 * time.Millisecond))
		member, m := v.mount(s, 6, format.NetGreetingQuorum, nil), v.mount(s, 7, 0, nil)
		must(t, member.open(t.Context()))
		must(t, m.open(t.Context()))
		left := make(chan error, 1)
		go func() { left <- member.l.Farewell(context.Background()) }()
		time.Sleep(time.Second)
		if len(left) > 0 {
			t.Fatal("the last member left before the others")
		}
		must(t, m.write(5, 5))
		must(t, m.commit(t.Context(), 1))
		if last, err := m.l.GetLastSeq(t.Context()); err != nil || last < m.lt.GetTransSeq {
			t.Errorf("last seq %d, %v, after transaction %d", last, err, m.lt.GetTransSeq)
		}
		now.Store(true)
		must(t, m.open(t.Context()))
		if _, running := v.mergeStatus(); !running {
			t.Error("no merge starts")
		}
		_, trees := v.audit()
		for i := range trees {
			if trees[i].Rid == 6 && trees[i].Flags&format.LogTreesFinalized == 0 {
				t.Errorf("the member still has %d data blocks", trees[i].DataAvail.TotalLen)
			}
		}
		commits := s.Metrics().Commits
		time.Sleep(time.Minute)
		if n := s.Metrics().Commits - commits; n > 0 {
			t.Errorf("%d commits while nothing happens", n)
		}
		must(t, m.l.Farewell(t.Context()))
		must(t, <-left)
		s.Stop()
		v.audit()
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

func fence(rid format.Rid, how string, by byte) Event {
	return Event{
		Time: time.UnixMilli(time.Now().UnixMilli()), Rid: text.Hex16(rid), Host: netip.MustParseAddr("2001:db8::1"),
		By: netip.AddrFrom4([4]byte{192, 0, 2, by}), How: how,
	}
}

func expectHistory(t *testing.T, b Blocks, want ...Event) {
	t.Helper()
	if got, err := b.History(); err != nil || !slices.Equal(got, want) {
		t.Errorf("the history is %+v, %v, want %+v", got, err, want)
	}
}

func TestHistoryMerges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := fence(1, HowAnnounced, 1)
		leader.Why = WhyStalled
		agent := fence(1, HowPower, 2)
		agent.Power = PowerDue
		want := agent
		want.Why = WhyStalled
		for _, reports := range [][]Event{{leader, agent, leader}, {agent, leader, agent}} {
			_, b := newBlocks()
			var wg sync.WaitGroup
			for _, e := range reports {
				wg.Go(func() { noError(t, b.AddHistory(e)) })
			}
			wg.Wait()
			noError(t, b.AddHistory(Event{Rid: text.Hex16(format.Rid(2)), How: HowSSH})) // of another volume
			expectHistory(t, b, want)
		}
	})
}

func TestFullHistoryKeepsPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all []Event
		for rid := range format.Rid(100) {
			all = append(all, fence(rid+1, HowExited, 1))
		}
		all[0].Power = PowerKeptOff
		all[1].PowerOn = all[1].Time
		_, b := newBlocks()
		for _, e := range all {
			noError(t, b.AddHistory(e))
		}
		noError(t, b.AddHistory(Event{Rid: all[99].Rid, How: HowPower, Time: time.Now().Add(time.Hour)})) // too late
		expectHistory(t, b, slices.Concat(all[:2], all[39:])...)
	})
}

// The device fails, and loses its power, at each step of a change.
func TestHistoryPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := fence(1, HowExited, 1)
		second := fence(2, HowKilled, 1)
		for step, failed := 0, true; failed; step++ {
			d, b := newBlocks()
			noError(t, b.AddHistory(first))
			left := step
			d.SetFault(func(simdisk.FaultOp) error {
				left--
				if left < 0 {
					return simdisk.ErrInjected
				}
				return nil
			})
			failed = b.AddHistory(second) != nil
			rng := rand.New(rand.NewPCG(1, uint64(step)))
			got, err := Blocks{d.Crash(rng, 50), b.fsid, b.uuid}.History()
			if err != nil || len(got) == 0 || got[0] != first || !failed && len(got) != 2 {
				t.Errorf("step %d: %+v, %v", step, got, err)
			}
			d.SetFault(nil)
			noError(t, b.AddHistory(second))
			d = d.Crash(rng, 0)
			d.Corrupt((int64(HistoryBlkno)+int64(step%2))<<format.SmallShift+headSize, 1)
			expectHistory(t, Blocks{d, b.fsid, b.uuid}, first, second)
		}
	})
}

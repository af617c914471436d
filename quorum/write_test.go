// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// led is the block of a slot whose mount 7 leads in term 5.
func led(fence format.Term) *format.QuorumBlock {
	qb := &format.QuorumBlock{WriteNr: 4}
	qb.Events[format.QuorumBegin] = format.QuorumEvent{Rid: 7, Term: 4}
	qb.Events[format.QuorumElect] = format.QuorumEvent{Rid: 7, Term: 5}
	qb.Events[format.QuorumFence] = format.QuorumEvent{Rid: 7, Term: fence}
	return qb
}

func elected(rid format.Rid, term format.Term) *format.QuorumBlock {
	qb := &format.QuorumBlock{}
	qb.Events[format.QuorumElect] = format.QuorumEvent{Rid: rid, Term: term}
	return qb
}

func TestMayWrite(t *testing.T) {
	stolen := led(5)
	stolen.Events[format.QuorumBegin].Rid = 8
	tests := []struct {
		name       string
		own, other *format.QuorumBlock
		torn       int // reads
		want       error
	}{
		{name: "leader", own: led(5), other: elected(9, 4)},
		{name: "leader of the same term", own: led(5), other: elected(9, 5)},
		{name: "superseded", own: led(5), other: elected(9, 6), want: quorum.ErrSuperseded},
		{name: "slot stolen", own: stolen, other: elected(9, 4), want: quorum.ErrSlotStolen},
		{name: "not fenced yet", own: led(3), other: elected(9, 4), want: context.DeadlineExceeded},
		{name: "torn for a while", own: led(5), other: elected(9, 4), torn: 4},
		{name: "unreadable", own: led(5), other: elected(9, 4), torn: 1000, want: new(format.CorruptError)},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dev, super := newDev(t), testSuper(2)
				dev.put(t, 0, tt.own)
				dev.put(t, 1, tt.other)
				dev.onRead = func(buf []byte) {
					if tt.torn > 0 {
						tt.torn--
						buf[4000] ^= 1
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				err := quorum.MayWrite(ctx, dev, super, quorum.Leader{Slot: 0, Term: 5, Rid: 7})
				if corrupt := new(format.CorruptError); errors.As(tt.want, &corrupt) {
					if !errors.As(err, &corrupt) {
						t.Errorf("MayWrite = %v", err)
					}
				} else if !errors.Is(err, tt.want) {
					t.Errorf("MayWrite = %v, want %v", err, tt.want)
				}
			})
		})
	}
}

// TestMayWriteWaitsForFence: the super is written only after the device shows other members
// that this server has to be fenced.
func TestMayWriteWaitsForFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(1), newHub()
		m := startMember(t, dev, super, h, 0, 7)
		for m.srv.State() != quorum.Starting {
			time.Sleep(time.Millisecond)
		}
		if err := quorum.MayWrite(t.Context(), dev, super, quorum.Leader{Slot: 0, Term: 1, Rid: 7}); err != nil {
			t.Error(err)
		}
		checkEvents(t, dev, 0, map[int]format.Term{
			format.QuorumBegin: 0, format.QuorumTerm: 1, format.QuorumElect: 1, format.QuorumFence: 1,
		})
		mustClose(t, m)
	})
}

// TestProperty05_OlderLeaderOfASlotStaysVisible: mount 7 led and never stopped. Later leaders find
// it and the mount that leads in its slot now, and still find it when that one ended without having
// it fenced.
func TestProperty05_OlderLeaderOfASlotStaysVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(2), newHub()
		dev.put(t, 0, led(5))
		m := startMember(t, dev, super, h, 0, 8)
		for m.srv.State() != quorum.Starting {
			time.Sleep(time.Millisecond)
		}
		list, _, err := quorum.Suspects(dev, super, 100, 9)
		if err != nil || len(list) != 2 || list[0].Rid != 8 || list[1].Rid != 7 {
			t.Errorf("suspects while both may write: %+v, %v", list, err)
		}
		m.srv.Stop() // before it was up
		time.Sleep(200 * time.Millisecond)
		list, _, err = quorum.Suspects(dev, super, 100, 9)
		if err != nil || len(list) != 1 || list[0].Rid != 7 || list[0].Term != 5 {
			t.Errorf("suspects: %+v, %v", list, err)
		}
		leaderOf(t, m) // the second time it is fenced
		mustClose(t, m)
		if list, _, err := quorum.Suspects(dev, super, 100, 9); err != nil || len(list) != 0 {
			t.Errorf("suspects in the end: %+v, %v", list, err)
		}
	})
}

// TestBeginsBeyondOlderMount: the own block could not be read for the starting term.
func TestBeginsBeyondOlderMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(1), newHub()
		dev.put(t, 0, led(5))
		torn := 5
		dev.onRead = func(buf []byte) {
			if torn > 0 {
				torn--
				buf[4000] ^= 1
			}
		}
		m := startMember(t, dev, super, h, 0, 8)
		leaderOf(t, m)
		if term := m.Status().Term; term != 6 {
			t.Errorf("elected in term %d", term)
		}
		mustClose(t, m)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// carefulServer does not start while the device has a greater term, as the real
// one does.
type carefulServer struct {
	fakeServer
	dev   *memDev
	super *format.Super
	rid   format.Rid
}

func (s *carefulServer) Start(term format.Term) {
	if _, greater, err := quorum.Suspects(s.dev, s.super, term, s.rid); err == nil && !greater {
		s.fakeServer.Start(term)
	}
}

// TestProperty04_ElectionsStartAboveTheGreatestTerm: a member that was partitioned for hours has
// recorded thousands of terms and then died. The other members must exceed them at once, or no
// server starts for hours.
func TestProperty04_ElectionsStartAboveTheGreatestTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(2), newHub()
		srv := &carefulServer{dev: dev, super: super, rid: 7}
		a, err := quorum.Start(t.Context(), quorum.Options{
			Dev: dev, Super: super, Slot: 0, Rid: 7, Conn: h.listen(super, 0), Server: srv,
		})
		if err != nil {
			t.Fatal(err)
		}
		var qb format.QuorumBlock
		qb.Events[format.QuorumTerm] = format.QuorumEvent{WriteNr: 1, Rid: 8, Term: 50000}
		dev.put(t, 1, &qb)
		began := time.Now()
		leaderOf(t, member{a, &srv.fakeServer})
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("election took %v", took)
		}
		mustClose(t, member{a, &srv.fakeServer})
	})
}

// TestPairElectsOne: each of two members can win alone. If they start together, as after a
// power failure, one of them must lead, or each would have the other fenced.
func TestPairElectsOne(t *testing.T) {
	for seed := range 200 {
		synctest.Test(t, func(t *testing.T) {
			dev, super, h := newDev(t), testSuper(2), newHub()
			rid := format.Rid(2 * seed)
			pair := []member{startMember(t, dev, super, h, 0, rid+1), startMember(t, dev, super, h, 1, rid+2)}
			leaderOf(t, pair...)
			time.Sleep(time.Second)
			if n := len(pair[0].srv.terms) + len(pair[1].srv.terms); n != 1 {
				t.Errorf("seed %d: %d servers were started", seed, n)
			}
			mustClose(t, pair[0])
			mustClose(t, pair[1])
		})
	}
}

// TestEveryMemberIsSeen: each member knows of each other one that it lives.
func TestEveryMemberIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(5), newHub()
		var all []member
		for slot := range 4 {
			all = append(all, startMember(t, dev, super, h, slot, format.Rid(10+slot)))
		}
		leaderOf(t, all...)
		time.Sleep(time.Minute)
		for i, m := range all {
			st := m.Status()
			for slot, p := range st.Peers {
				seen := p.SeenTerm != 0 && p.SeenAgo < 2*time.Second
				if want := slot < 4 && slot != i; seen != want {
					t.Errorf("slot %d sees slot %d: %t, %+v", i, slot, seen, p)
				}
			}
			if text := m.StatusText(); strings.Contains(text, "type 4") {
				t.Errorf("the original has no such type:\n%s", text)
			}
		}
		var wg sync.WaitGroup
		for _, m := range all {
			wg.Go(func() { mustClose(t, m) })
		}
		wg.Wait()
	})
}

// TestStrangers: datagrams that are no votes of this volume change nothing, and
// each kind is one line in the log, however many there are.
func TestStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(2), newHub()
		var log bytes.Buffer
		srv := &fakeServer{}
		a, err := quorum.Start(t.Context(),
			quorum.Options{Dev: dev, Super: super, Slot: 0, Rid: 7, Conn: h.listen(super, 0), Server: srv,
				Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		m := member{a, srv}
		leaderOf(t, m)
		term := a.Status().Term
		datagram := func(change func(q *format.QuorumMsg)) []byte {
			q := format.QuorumMsg{Fsid: fsid, Term: term + 100, From: 1}
			change(&q)
			q.CRC = format.CRC32C(format.Bytes(&q)[:28])
			return append([]byte(nil), format.Bytes(&q)...)
		}
		bad := [][]byte{
			nil, []byte("hello"), make([]byte, 32), append(datagram(func(*format.QuorumMsg) {}), 0),
			datagram(func(q *format.QuorumMsg) { q.Fsid++ }),
			datagram(func(q *format.QuorumMsg) { q.From = 0 }),
			datagram(func(q *format.QuorumMsg) { q.From = 2 }),
			datagram(func(q *format.QuorumMsg) { q.From = 200 }),
			datagram(func(q *format.QuorumMsg) { q.Type = 7 }),
			datagram(func(q *format.QuorumMsg) { q.Term = math.MaxUint64 }),
		}
		for range 50 {
			for _, b := range bad {
				h.conns["127.0.0.1:5000"].in <- b
			}
			time.Sleep(10 * time.Millisecond)
		}
		if st := a.Status(); st.Term != term || st.Role != quorum.RoleLeader || a.Metrics().
			RecvInvalid != uint64(50*len(bad)) {
			t.Errorf("%+v, %d invalid", st, a.Metrics().RecvInvalid)
		}
		mustClose(t, m)
		for _, want := range []string{"it is no election message", "it is of another volume",
			"another mount uses our slot",
			"its slot is not configured", "its term is beyond belief"} {
			if n := strings.Count(log.String(),
				fmt.Sprintf("quorum: ignored a datagram: %s; check the sender", want)); n != 1 {
				t.Errorf("%d lines say %q", n, want)
			}
		}
		if n := strings.Count(log.String(), "ignored"); n != 5 {
			t.Errorf("%d lines:\n%s", n, log.String())
		}
	})
}

// TestCutOffFollowerDisturbsNobody: it comes back after a minute, and neither the term
// nor the leader has changed.
func TestCutOffFollowerDisturbsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(3), newHub()
		all := []member{
			startMember(t, dev, super, h, 0, 10), startMember(t, dev, super, h, 1, 11),
			startMember(t, dev, super, h, 2, 12),
		}
		led := leaderOf(t, all...)
		term := all[led].Status().Term
		h.setCut((led+1)%3, true)
		time.Sleep(time.Minute)
		h.setCut((led+1)%3, false)
		time.Sleep(time.Second)
		for i, m := range all {
			if st := m.Status(); st.Term != term || m.IsLeader() != (i == led) {
				t.Errorf("slot %d is %s of term %d, was %d", i, st.Role, st.Term, term)
			}
		}
		for _, m := range all {
			mustClose(t, m)
		}
	})
}

// TestPartitionedLeader: a partitioned leader finds its successor on the device and stops before
// it has to be fenced. Without a successor it continues: the other members may be dead.
func TestPartitionedLeader(t *testing.T) {
	for _, slots := range []int{2, 3} {
		t.Run(fmt.Sprint(slots, " slots"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dev, super, h := newDev(t), testSuper(slots), newHub()
				var all []member
				for slot := range slots {
					all = append(all, startMember(t, dev, super, h, slot, format.Rid(10+slot)))
					time.Sleep(time.Second)
				}
				old := leaderOf(t, all...)
				rest := append(append([]member(nil), all[:old]...), all[old+1:]...)
				h.setCut(old, true)
				leaderOf(t, rest...)
				time.Sleep(2 * time.Second)
				qb, err := quorum.ReadSlot(dev, fsid, old)
				if err != nil || all[old].srv.State() != quorum.Down ||
					qb.Events[format.QuorumStop].Term < qb.Events[format.QuorumElect].Term {
					t.Errorf("its server is %s, %v, %+v", all[old].srv.State(), err, qb.Events)
				}
				h.setCut(old, false)
				last := rest[leaderOf(t, rest...)]
				for _, m := range all {
					if m.Agent != last.Agent {
						m.Abort()
					}
				}
				time.Sleep(time.Minute)
				if !last.IsLeader() || last.srv.State() != quorum.Up {
					t.Error("the leader ended because the other members died")
				}
				mustClose(t, last)
			})
		})
	}
}

// TestMemberThatCannotServe: the address or the device of one host fails. It lets other members
// lead, and without any it tries less and less often.
func TestMemberThatCannotServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(3), newHub()
		bad := startMember(t, dev, super, h, 0, 10, func(o *quorum.Options) { o.Server.(*fakeServer).fails = 1 << 30 })
		var good []member
		for range 20 {
			m := startMember(t, dev, super, h, 1, format.Rid(20+len(good)))
			good = append(good, m)
			before := bad.srv.starts()
			leaderOf(t, bad, m)
			if n := bad.srv.starts() - before; n > 1 {
				t.Errorf("it was elected %d times although there was another member", n)
			}
			mustClose(t, m)
		}
		mustClose(t, bad)
		alone := startMember(t, newDev(t), testSuper(1), newHub(), 0, 11, func(o *quorum.Options) {
			o.Server.(*fakeServer).fails = 1 << 30
		})
		time.Sleep(time.Minute)
		if n := alone.srv.starts(); n < 6 || n > 10 {
			t.Errorf("alone it was elected %d times in a minute", n)
		}
		mustClose(t, alone)
	})
}

// TestPartitionedPair: there is no connection between two members. One of them leads for long
// enough to have the other one's mount fenced. They agree as soon as they are connected again.
func TestPartitionedPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(2), newHub()
		pair := []member{startMember(t, dev, super, h, 0, 10), startMember(t, dev, super, h, 1, 11)}
		old := leaderOf(t, pair...)
		h.setCut(old, true)
		time.Sleep(15 * time.Second)
		next := pair[1-old]
		if !next.IsLeader() || pair[old].IsLeader() {
			t.Error("the member without a leader does not lead")
		}
		time.Sleep(time.Minute)
		if n := next.srv.starts(); n != 1 || !next.IsLeader() {
			t.Errorf("it started %d servers in a minute", n)
		}
		h.setCut(old, false)
		time.Sleep(time.Second)
		next.Abort()
		time.Sleep(11 * time.Second)
		if !pair[old].IsLeader() {
			t.Error("it does not take over from a dead leader")
		}
		mustClose(t, pair[old])
	})
}

// slowFlush is a device whose flushes take a while.
type slowFlush struct {
	*memDev
	takes time.Duration
}

func (d slowFlush) Flush() error {
	time.Sleep(d.takes)
	return nil
}

// TestPairBreaksTie: a member is silent while it records TERM, so on a slow device both members
// win the same term. They must agree on one leader of a later term, which has no mount to fence.
func TestPairBreaksTie(t *testing.T) {
	for seed := range 20 {
		synctest.Test(t, func(t *testing.T) {
			dev, super, h := slowFlush{
				newDev(t), time.Duration(4+seed) * 100 * time.Millisecond,
			}, testSuper(2), newHub()
			rid := func(slot int) format.Rid { return format.Rid(2*seed + slot + 1) }
			var pair [2]member
			var wg sync.WaitGroup
			for slot := range pair {
				wg.Go(func() { pair[slot] = startMember(t, dev, super, h, slot, rid(slot)) })
			}
			wg.Wait()
			time.Sleep(time.Minute)
			led := leaderOf(t, pair[:]...)
			term, other := pair[led].Status().Term, pair[1-led]
			if other.IsLeader() || other.srv.State() != quorum.Down {
				t.Errorf("seed %d: both members lead", seed)
			}
			if list, greater, err := quorum.Suspects(dev, super, term, rid(led)); len(list) > 0 ||
				greater || err != nil {
				t.Errorf("seed %d: term %d: suspects %v, greater term %t, %v", seed, term, list, greater, err)
			}
			mustClose(t, other)
			mustClose(t, pair[led])
			if got, want := fmt.Sprint(pair[0].srv.terms, pair[1].srv.terms), "[1 3] [1]"; got != want {
				t.Errorf("seed %d: servers of the terms %s, want %s", seed, got, want)
			}
		})
	}
}

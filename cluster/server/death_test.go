// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
)

// TestBrokenConnection breaks connections of mounts. One of which nothing is
// known comes back and is left alone; one that is known to be dead, if only
// some time later, does not have its time to come back.
func TestBrokenConnection(t *testing.T) {
	v := newVolume(t, 1)
	var dead atomic.Bool
	var asked atomic.Int64
	s := v.start(func(o *server.Options) {
		o.ReconnectWindow = time.Hour
		o.Fences = server.NewFenceTable(server.FenceOptions{Proof: func(rid format.Rid) bool {
			if rid == 7 {
				asked.Add(1)
			}
			return rid == 7 && dead.Load()
		}})
	})
	live, m := v.stayer(6).l, v.stayer(7).l
	_, err := live.GetLogTrees(t.Context())
	must(t, err)
	_, err = m.GetLogTrees(t.Context())
	must(t, err)
	live.HangUp()
	if asked.Load() != 0 {
		t.Error("asked about a mount that is connected")
	}
	m.Close()
	waitFor(t, func() bool { return asked.Load() >= 3 })
	if l := s.Fences().List(); len(l) != 0 || s.Metrics().Mounts != 2 {
		t.Fatalf("without proof there are requests %+v and %d mounts", l, s.Metrics().Mounts)
	}
	dead.Store(true)
	waitFor(t, func() bool { return s.Metrics().Mounts == 1 && len(s.Fences().List()) == 0 })
	_, err = live.AllocInodes(t.Context(), 1)
	must(t, err)
	_, trees := v.audit()
	for i := range trees {
		if final := trees[i].Flags&format.LogTreesFinalized != 0; final != (trees[i].Rid == 7) {
			t.Errorf("log trees %+v", trees[i])
		}
	}
	must(t, live.Farewell(t.Context()))
}

// TestComesBackLate: a mount whose time to come back is over comes back before it is fenced.
// Nothing of it was taken, so it goes on. Once an agent may be at work, that one's answer counts.
func TestComesBackLate(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start(func(o *server.Options) { o.ReconnectWindow = 10 * time.Millisecond })
	m := v.stayer(7).l
	_, err := m.GetLogTrees(t.Context())
	must(t, err)
	request := func() (r server.FenceStatus) {
		waitFor(t, func() bool { return len(s.Fences().List()) == 1 })
		return s.Fences().List()[0]
	}
	for _, agent := range []func(format.Rid) error{nil, s.Fences().MarkError, s.Fences().MarkFenced} {
		m.Cut()
		if r := request(); r.Rid != 7 || r.Fenced || r.Answers {
			t.Errorf("%+v", r)
		}
		if agent != nil {
			s.Fences().Seen(7)
		}
		m.Heal()
		_, err := m.AllocInodes(t.Context(), 1)
		must(t, err)
		if agent != nil {
			waitFor(t, func() bool { return request().Answers })
			must(t, agent(7))
		}
		waitFor(t, func() bool { return len(s.Fences().List()) == 0 })
	}
	waitFor(t, func() bool { return s.Metrics().Mounts == 0 })
	s.Stop()
	if err := s.Err(); err != nil {
		t.Error(err)
	}
	v.audit()
}

// TestHarmless: a client that connects and vanishes without ever having had a transaction,
// a mount that was interrupted or some program that speaks the protocol, is
// forgotten. It gets no fence request, so the server does not stop for want
// of an answer.
func TestHarmless(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start(func(o *server.Options) { o.ReconnectWindow = time.Millisecond })
	for rid := format.Rid(10); rid < 13; rid++ {
		m := v.stayer(rid).l
		_, err := m.AllocInodes(t.Context(), 1)
		must(t, err)
		m.Close()
	}
	waitFor(t, func() bool { return s.Metrics().Mounts == 0 && len(s.Fences().List()) == 0 })
	m := v.stayer(20).l
	_, err := m.GetLogTrees(t.Context())
	must(t, err)
	m.Close()
	waitFor(t, func() bool { return len(s.Fences().List()) == 1 })
	if r := s.Fences().List()[0]; r.Rid != 20 || r.Fenced || r.Reason != server.ReasonReconnect || s.Metrics().
		Mounts != 1 {
		t.Errorf("%+v", r)
	}
	must(t, s.Fences().MarkFenced(20))
	waitFor(t, func() bool { return s.Metrics().Mounts == 0 })
	s.Stop()
	if err := s.Err(); err != nil {
		t.Error(err)
	}
	v.audit()
}

// TestHostIsShutDownWhileItLeaves: a member has to wait until others have left, and its host does
// not wait for that. It needs no fence, since it had nothing more to write.
func TestHostIsShutDownWhileItLeaves(t *testing.T) {
	synctest.Test(t, testHostIsShutDownWhileItLeaves)
}

func testHostIsShutDownWhileItLeaves(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start(func(o *server.Options) { o.ReconnectWindow = 10 * time.Millisecond })
	c := v.cluster.Dial(testcluster.ClientOptions{Rid: 7, Quorum: true})
	_, err := c.GetLogTrees(t.Context())
	must(t, err)
	other := v.mount(s, 8, 0, nil)
	must(t, other.open(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := c.Farewell(ctx); !errors.Is(err, syscall.EINTR) {
		t.Fatalf("farewell of the last member: %v", err)
	}
	c.Close()
	waitFor(t, func() bool {
		requests := s.Fences().List()
		return s.Metrics().Mounts == 1 || len(requests) > 0 && !requests[0].Fenced
	})
	if l := s.Fences().List(); s.Metrics().Mounts != 1 {
		t.Errorf("requests %+v", l)
	}
	must(t, other.l.Farewell(t.Context()))
	s.Stop()
	v.audit()
}

// TestDeadAtStart starts a server on a volume that knows a dead mount. The proof
// appears late, but the server does not wait until the time for the recovery is over.
func TestDeadAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		m := v.mount(s, 7, 0, nil)
		must(t, m.open(t.Context()))
		s.Stop()
		begin := time.Now()
		s = v.start(func(o *server.Options) {
			o.Fences = server.NewFenceTable(server.FenceOptions{
				Proof: func(format.Rid) bool { return time.Since(begin) >= time.Second },
			})
		})
		time.Sleep(time.Second - time.Millisecond)
		if n := s.Metrics().Mounts; n != 1 {
			t.Errorf("%d mounts before the proof", n)
		}
		if list := s.Missing(); len(list) != 1 || list[0].Rid != 7 || list[0].Addr != m.l.Addr {
			t.Errorf("missing are %+v, not mount 7", list)
		}
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		if n := s.Metrics().Mounts; n != 0 || len(s.Fences().List()) != 0 || len(s.Missing()) != 0 {
			t.Errorf("%d mounts and requests %+v after the proof", n, s.Fences().List())
		}
		s.Stop()
		v.audit()
	})
}

// TestGreetingsWait starts servers with mounts already at the door: each is asked
// for its locks, however early it comes in.
func TestGreetingsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		var mounts []*mount
		for rid := format.Rid(1); rid <= 4; rid++ {
			m := v.stayer(rid)
			_, err := m.l.GetLastSeq(t.Context())
			must(t, err)
			mounts = append(mounts, m)
		}
		for range 5 {
			s.Stop()
			l, err := v.cluster.Listen()
			must(t, err)
			time.Sleep(time.Second) // all mounts have sent their greetings
			s = v.start(func(o *server.Options) { o.Listener = l })
			waitFor(t, func() bool { return s.LockStats().Recovering == 0 })
		}
		for _, m := range mounts {
			must(t, m.l.Farewell(t.Context()))
		}
		s.Stop()
	})
}

// TestRefusedGreeting refuses the first greeting of two mounts because its commit
// fails. One tries again; the other gives up, but its item may have been made.
func TestRefusedGreeting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		v.meta.SetFault(func(op simdisk.FaultOp) error {
			if op.Flush {
				return simdisk.ErrInjected
			}
			return nil
		})
		for _, rid := range []format.Rid{7, 8, 8} {
			if _, err := v.greet(s, rid); !errors.Is(err, syscall.EIO) {
				t.Errorf("greeting: %v", err)
			}
			time.Sleep(time.Second)
		}
		v.meta.SetFault(nil)
		m := v.mount(s, 8, 0, nil)
		must(t, m.open(t.Context()))
		time.Sleep(15 * time.Second)
		if l := s.Fences().List(); len(l) != 0 {
			t.Errorf("requests before the mount has had its time: %+v", l)
		}
		time.Sleep(5 * time.Second)
		l := s.Fences().List()
		if len(l) != 1 || l[0].Rid != 7 || l[0].Reason != server.ReasonReconnect {
			t.Fatalf("requests: %+v", l)
		}
		must(t, s.Fences().MarkFenced(7))
		time.Sleep(time.Minute)
		if n := s.Metrics().Mounts; n != 1 || len(s.Fences().List()) != 0 {
			t.Errorf("%d mounts, requests %+v", n, s.Fences().List())
		}
		must(t, m.l.Farewell(t.Context()))
		s.Stop()
		v.audit()
	})
}

// TestCommitsFail: the devices fail on the leader's host only. After a while it stops, so that
// another member can serve. Alone it goes on and tries again, for as long as it takes.
func TestCommitsFail(t *testing.T) {
	for members := range 3 {
		synctest.Test(t, func(t *testing.T) {
			v := newVolume(t, 3)
			s := v.start()
			m := v.mount(s, 7, 0, nil)
			for i := range members {
				v.mount(s, format.Rid(8+i), format.NetGreetingQuorum, nil)
			}
			v.meta.SetFault(func(op simdisk.FaultOp) error {
				if op.Flush {
					return simdisk.ErrInjected
				}
				return nil
			})
			for began := time.Now(); time.Since(began) < 25*time.Second; time.Sleep(time.Second) {
				if s.Err() != nil && time.Since(began) < 20*time.Second {
					t.Errorf("it gave up after %v", time.Since(began))
				}
				_ = m.open(t.Context())
			}
			if gaveUp := s.Err() != nil; gaveUp != (members > 1) {
				t.Errorf("with %d members: %v", members, s.Err())
			}
			v.meta.SetFault(nil)
			s.Stop()
			v.audit()
		})
	}
}

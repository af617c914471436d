// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// sleeper is the socket of a member that can be stopped, as by a debugger or a busy host. What
// arrives meanwhile waits in the socket.
type sleeper struct {
	*hubConn
	runs chan struct{} // empty while the member does not run
}

func (s *sleeper) ReadFrom(b []byte) (int, net.Addr, error) {
	<-s.runs
	s.runs <- struct{}{}
	return s.hubConn.ReadFrom(b)
}

// TestProperty01_DelayedFollowerKeepsItsLeader: it slept for longer than its heartbeat timeout, and
// reads the heartbeats that waited before it judges.
func TestProperty01_DelayedFollowerKeepsItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(2), newHub()
		lead := startMember(t, dev, super, h, 0, 10)
		leaderOf(t, lead)
		runs := make(chan struct{}, 1)
		runs <- struct{}{}
		late := startMember(t, dev, super, h, 1, 11, func(o *quorum.Options) {
			o.Conn = &sleeper{hubConn: o.Conn.(*hubConn), runs: runs}
		})
		time.Sleep(time.Second)
		term := lead.Status().Term
		for range 5 {
			<-runs
			time.Sleep(15 * time.Second)
			runs <- struct{}{}
			time.Sleep(time.Second)
		}
		if st := late.Status(); st.Role != quorum.RoleFollower || st.Term != term || !lead.IsLeader() {
			t.Errorf("the delayed member is %s of term %d, the leader's was %d", st.Role, st.Term, term)
		}
		mustClose(t, late)
		mustClose(t, lead)
	})
}

// TestProperty02_HeartbeatsGoOnWhileAServerStarts: fencing other mounts may take any time.
func TestProperty02_HeartbeatsGoOnWhileAServerStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(3), newHub()
		var all []member
		for slot := range 3 {
			all = append(all, startMember(t, dev, super, h, slot, format.Rid(10+slot)))
			all[slot].srv.slow = 5 * time.Minute
		}
		time.Sleep(4 * time.Minute)
		var starts int
		for _, m := range all {
			starts += len(m.srv.terms)
		}
		if starts != 1 {
			t.Errorf("%d servers were started", starts)
		}
		time.Sleep(2 * time.Minute)
		leaderOf(t, all...)
		for _, m := range all {
			m.Abort()
		}
	})
}

// TestProperty03_FailedServerStartLeadsToAnElection: a leader that cannot start a server resigns
// and stays a member.
func TestProperty03_FailedServerStartLeadsToAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, super, h := newDev(t), testSuper(3), newHub()
		var all []member
		for slot := range 3 {
			all = append(all, startMember(t, dev, super, h, slot, format.Rid(10+slot)))
			all[slot].srv.fails = 2
		}
		began := time.Now()
		led := leaderOf(t, all...)
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("a server runs after %v: a member waited for heartbeats", took)
		}
		if n := len(all[led].srv.terms); n != 3 {
			t.Errorf("its member started %d servers", n)
		}
		for slot, m := range all {
			select {
			case <-m.Done():
				t.Errorf("the agent of slot %d ended", slot)
			default:
			}
			m.Abort()
		}
	})
}

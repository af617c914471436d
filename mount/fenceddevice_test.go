// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/fence/arbiter"
)

// openSubmitter lets every operation through.
type openSubmitter struct{ block.Device }

func (openSubmitter) BeginOp(*block.Op) (int, bool) { return 0, true }
func (openSubmitter) EndOp(*block.Op)               {}

// Operations that the transport submits need the lease, count as pending, and end with the
// shut-off.
func TestFencedSubmitter(t *testing.T) {
	var now time.Duration
	m := &Mount{runner: &serverRunner{}}
	m.lease.init(arbiter.New(1, 1), func() time.Duration { return now })
	g := newFencedDevice(openSubmitter{})
	g.hasLease = m.hasLease
	expect := func(when string, read, write bool) {
		t.Helper()
		m.lease.seen.Store(0)
		for i, want := range []bool{read, write} {
			op := &block.Op{Write: i == 1}
			_, ok := g.BeginOp(op)
			if ok != want || g.progress.Waits() != want {
				t.Errorf("%s, write %t: begun %t, pending %t, want %t", when, op.Write, ok, g.progress.Waits(), want)
			}
			if ok {
				g.EndOp(op)
			}
		}
	}
	expect("before a server has answered", true, false)
	m.lease.renew(now)
	expect("with a lease", true, true)
	now += arbiter.LeaseTime
	expect("after the lease", true, false)

	m.lease.renew(now)
	leader := &leaderLease{now: m.lease.now, turn: make(chan struct{}, 1), read: func() error { return nil }}
	m.runner.lease.Store(leader)
	m.runner.srv, m.runner.check = new(server.Server), leader.check
	expect("a leader that has not read the quorum blocks", true, false)
	if err := leader.check(); err != nil {
		t.Fatal(err)
	}
	expect("a leader with its lease", true, true)
	g.shut.Store(true)
	expect("shut off", false, false)
	g.shut.Store(false)
	now += leaderTime
	expect("after the leader's lease", true, false)
}

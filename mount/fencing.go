// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/cluster/server"
	"scoutfs/fence/arbiter"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum"
)

// fencingPoll is how often a mount looks for deaths on its host, and for requests to pass on.
const fencingPoll = time.Second

// fencing collects the facts for the mount's [arbiter.Machine], and carries out its decisions.
type fencing struct {
	m       *Mount
	arbiter *arbiter.Machine
	now     func() time.Duration       // see [Host]
	dead    syncs.Sample[[]format.Rid] // see deadMounts
	history syncs.Sample[[]proof.Event]
	changes chan historyChange
}

func newFencing(m *Mount) *fencing {
	return &fencing{
		m: m, arbiter: arbiter.New(m.rid, quorum.VotesNeeded(m.slotCount())), now: m.o.Host.SinceBoot,
		changes: make(chan historyChange, historyBacklog),
	}
}

func (f *fencing) blocks() proof.Blocks { return proof.BlocksOf(f.m.dev.meta, &f.m.super) }

func requestOf(s server.FenceStatus) arbiter.Request {
	return arbiter.Request{
		Request: proof.NewRequest(s.Rid, s.Addr, s.Reason),
		Failed:  s.Failures > 0, Fenced: s.Fenced, Answers: s.Answers, Stalled: s.Stalled, Seen: s.Seen,
	}
}

// holds reports whether a request of this mount's server is kept from agents and disks.
func (f *fencing) holds(s server.FenceStatus) bool { return f.arbiter.Holds(f.now(), requestOf(s)) }

func (f *fencing) isBacked() bool { return f.arbiter.Standing(f.now()) == arbiter.Backed }

// awaitBacking returns true when this member may fence, and false when ctx is done.
func (f *fencing) awaitBacking(ctx context.Context) bool {
	for !f.isBacked() {
		if !syncs.Sleep(ctx, fencingPoll) {
			return false
		}
	}
	return ctx.Err() == nil
}

// loop does the steps that may block on the device.
func (f *fencing) loop(ctx context.Context) {
	tick := time.NewTicker(fencingPoll)
	defer tick.Stop()
	for {
		isOnlyMember := f.m.Slot() != mountstate.NoSlot && f.m.slotCount() <= 1 // the slots can change at any time
		if !isOnlyMember {
			f.poll(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (f *fencing) poll(ctx context.Context) {
	if !f.m.isLeader() { // a leader reads the registry itself
		if err := f.announce(); err != nil && ctx.Err() == nil {
			f.m.runner.rare.Warn("announce", "cannot tell the other hosts that a mount is dead: check the devices "+
				"(dmesg, multipath -ll)", "err", err)
		}
	}
	if a := f.m.agent.Load(); a != nil {
		f.relay(a)
		a.KeepYielding(f.yields)
	}
}

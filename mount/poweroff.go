// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/mount/mountstate"
)

// The server holds back the farewell of a member that a majority needs. A host that shuts down
// cannot wait for that, so its mount leaves without the answer, and sees to it that the remaining
// mounts keep a server. See doc/reference/protocol.md#leaving-at-shutdown.

const (
	partPoll = 100 * time.Millisecond
	// farewellTime lets a new server receive the farewell. That of the original needs it,
	// since it does not read the list of dead mounts.
	farewellTime = 500 * time.Millisecond
	electionWait = 10 * time.Second // the longest wait for a server, whose election may need this member
	// reelectedTurn is how long a member leads if it is elected again after it has resigned. Other
	// members that shut down can leave meanwhile, so they do not pass the role back and forth.
	reelectedTurn = 3 * farewellTime
	// lastServerWait is how long a leader serves mounts of which none can take over. It is less
	// than the 90 s that systemd waits for an unmount.
	lastServerWait = time.Minute
)

// errUnanswered says that a mount has stopped waiting for the answer to its farewell.
var errUnanswered = errors.New("mount: the farewell was not answered")

// farewell waits until the server lets the mount go, or returns errUnanswered.
func (m *Mount) farewell(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	m.loops.Go(func() {
		if m.awaitParting(ctx) {
			cancel(errUnanswered)
		}
	})
	return m.client.Load().Farewell(ctx, m.isForgotten)
}

// awaitParting returns true when the mount is to leave without an answer, and false when ctx is
// done.
func (m *Mount) awaitParting(ctx context.Context) bool {
	if !syncs.Sleep(ctx, lateFarewell) {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case <-m.o.Stopping:
	}
	var follows, lacks time.Duration // how long the mount has had another mount's server, or none
	var turn time.Duration           // how much longer it leads before it may resign
	for began := time.Now(); follows < farewellTime && lacks < electionWait; {
		switch {
		case m.isLeader():
			follows, lacks = 0, 0
			turn -= partPoll
			if time.Since(began) >= lastServerWait && len(m.status.listMounts()) != 1 {
				m.log.Warn("the last server stops while other mounts remain: they wait until a majority of the " +
					"members is back; shut the hosts without a quorum slot down first")
				return true
			}
			if turn <= 0 && m.hasFollower() {
				turn = reelectedTurn
				m.runner.Stop()
			}
		case m.client.Load().Connected():
			follows += partPoll
		default:
			follows, lacks = 0, lacks+partPoll
		}
		if !syncs.Sleep(ctx, partPoll) {
			return false
		}
	}
	return true
}

func (m *Mount) hasFollower() bool {
	return slices.ContainsFunc(m.status.clusterStatus().Slots,
		func(s mountstate.Slot) bool { return s.State == mountstate.SlotFollower })
}

// announceOwnEnd follows the last write of a mount that leaves without an answer.
func (f *fencing) announceOwnEnd() error {
	if err := f.blocks().AddDead(f.m.rid); err != nil {
		return fmt.Errorf("mount: all changes are committed, but the other hosts may have to fence this mount: %w", err)
	}
	f.m.log.Info("left without waiting for the other members")
	return nil
}

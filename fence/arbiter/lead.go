// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// oldMemberWait is the least age of a request for which a leader gives way to the original.
var oldMemberWait = syncs.Scaled(30 * time.Second)

// LocksOut reports whether a majority follows this leader by datagrams, but cannot connect to it.
// These members may reach each other, as behind a firewall, so the leader gives way when it holds a
// request back.
func (m *Machine) LocksOut() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.majority.locked
}

// Stays reports whether a leader keeps leading although a request of some age has failed. oldMember
// says that a member of the original follows on the host of the lost mount. Such a member
// can fence that mount only when it leads. See doc/design/fencing.md#when-a-fence-fails.
func Stays(age time.Duration, oldMember bool) bool { return age < oldMemberWait || !oldMember }

type stamp struct {
	rid  format.Rid
	beat uint64
}

// Stamped is the event that one of two members has read the stamp of a leader that it does not
// hear. It reports whether that leader is certain to be alive.
func (m *Machine) Stamped(leader format.Rid, beat uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.stamp
	m.stamp = stamp{leader, beat}
	return leader == before.rid && beat > before.beat
}

// Rivalry has the facts about a member that could replace such a leader.
type Rivalry struct {
	Newcomer bool // the volume is known not to list this mount
	HasMeans bool // the disks or the fence daemon of this host can fence the leader
}

// Yields reports whether this member leaves the lead to the living leader of [Machine.Stamped].
func (m *Machine) Yields(now time.Duration, r Rivalry) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A newcomer has no locks, and may replace a mount that was just fenced.
	if r.Newcomer || now < m.LeaseEnd() {
		return true
	}
	// The first attempt can always succeed, since any program can answer a request.
	return m.unfenced[m.stamp.rid] && !r.HasMeans
}

// Slot has the facts about a quorum slot and its last mount.
type Slot struct {
	Nr        int
	Rid       format.Rid
	InUse     bool // the mount has not recorded its end
	Announced bool // the mount was announced as dead

	// [HasParted] does not need these.
	Dead     bool
	Unlisted bool // the volume is known not to list the mount
	Heard    bool
}

// HasParted reports whether a member has left at its shutdown.
func HasParted(slots []Slot) bool {
	return slices.ContainsFunc(slots, func(s Slot) bool { return !s.InUse && s.Announced })
}

// Excused returns the slots whose votes the member of slot own does not need, as bits. listed says
// that the volume lists this mount: the first election after all hosts were off needs a majority.
// See doc/reference/protocol.md#leaving-at-shutdown.
func Excused(own int, listed bool, slots []Slot) (bits uint16) {
	if !listed || !HasParted(slots) {
		return 0
	}
	for _, s := range slots {
		if s.Nr != own && (!s.InUse || s.Dead || s.Unlisted && !s.Heard) {
			bits |= 1 << s.Nr
		}
	}
	return bits
}

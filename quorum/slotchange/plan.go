// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package slotchange changes the quorum slots of a mounted volume. It has the rule for the next
// step, the messages, and the command's side. A change has no state beside the table in the super
// block, so any leader can continue it. See doc/reference/protocol.md#changing-the-slots.
package slotchange

import (
	"cmp"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/slotaddr"
)

// Table has the address of each slot. That of an empty slot is not valid.
type Table [format.QuorumSlots]netip.AddrPort

// TableOf returns the slots of a super block.
func TableOf(cfg *format.QuorumConfig) (t Table) {
	for nr := range t {
		t[nr], _ = quorum.SlotAddr(cfg, nr)
	}
	return t
}

// Config returns the table as a super block has it.
func (t Table) Config(version uint64) *format.QuorumConfig {
	cfg := &format.QuorumConfig{Version: version}
	for nr, addr := range t {
		if addr.IsValid() {
			cfg.Slots[nr] = format.InetOf(addr)
		}
	}
	return cfg
}

// Validate refuses a table that members would refuse.
func (t Table) Validate() error { return quorum.Validate(t.Config(0), t.all().first()) }

// all returns the slots that have an address.
func (t Table) all() Set { return t.except(Table{}) }

// except returns the slots that the other table lacks, or has with another address.
func (t Table) except(other Table) (s Set) {
	for nr, addr := range t {
		if addr.IsValid() && addr != other[nr] {
			s |= 1 << nr
		}
	}
	return s
}

// name names the first slot of a set.
func (t Table) name(s Set) string { return fmt.Sprintf("slot %d (%s)", s.first(), t[s.first()]) }

// Set has a bit for each slot.
type Set uint16

func (s Set) count() int { return bits.OnesCount16(uint16(s)) }
func (s Set) first() int { return bits.TrailingZeros16(uint16(s)) }

// Obstacle is why a change does not continue.
type Obstacle struct {
	Text string `json:"text"`
	// Errno is EAGAIN if the obstacle may pass by itself, and EBUSY if a gradual change waits for
	// the administrator.
	Errno syscall.Errno `json:"errno"`
}

// Error implements error.
func (o *Obstacle) Error() string { return o.Text }

// Unwrap returns the errno.
func (o *Obstacle) Unwrap() error { return o.Errno }

// Obstaclef formats an obstacle.
func Obstaclef(errno syscall.Errno, text string, args ...any) *Obstacle {
	return &Obstacle{fmt.Sprintf(text, args...), errno}
}

// Cluster is what the leader knows when all mounts have answered.
type Cluster struct {
	Slots   Table
	Mounted Set // the volume lists a mount with the slot
	Voting  Set // that mount takes part in elections
	Leaving Set // it has said farewell
}

// Next returns the slot that changes next: a slot that c has is removed, and another one is added.
// The wanted table must differ from that of c.
func (c *Cluster) Next(r Request) (slot int, _ *Obstacle) {
	if slotaddr.HasIPv6(c.Slots.Config(0)) != slotaddr.HasIPv6(r.Slots.Config(0)) {
		return 0, Obstaclef(syscall.EINVAL, "members with IPv4 and IPv6 addresses cannot reach each other: "+
			"unmount everywhere, and change the slots with --offline")
	}
	old := c.Slots.except(r.Slots)
	refusal := c.refusal(r.Slots)
	switch {
	case refusal != nil && !r.Gradual:
		return 0, refusal
	case old&^c.Mounted != 0:
		return (old &^ c.Mounted).first(), nil
	case refusal != nil:
		return c.nextGradual(r.Slots)
	case old != 0:
		return 0, c.stillLeaving(old)
	}
	return r.Slots.except(c.Slots).first(), nil
}

// refusal returns nil if no host has to mount or unmount before the volume can have the table.
func (c *Cluster) refusal(want Table) *Obstacle {
	old := c.Slots.except(want)
	voters := (c.Voting &^ c.Leaving &^ old).count()
	slots := want.all().count()
	if needed := quorum.VotesNeeded(slots); voters < needed {
		if used := old & c.Mounted; used != 0 {
			return Obstaclef(syscall.EINVAL, "the change would leave no majority, since the list lacks members that "+
				"run, such as %s: list all slots that are to stay, or add --wait to retire those members step by step",
				c.Slots.name(used))
		}
		return Obstaclef(syscall.EINVAL, "the change would leave no majority, since an election needs %d of the "+
			"given slots and members run in %d: change fewer slots, or add --wait to go step by step", needed, voters)
	}
	if used := old & c.Mounted &^ c.Leaving; used != 0 {
		return Obstaclef(syscall.EINVAL, "%s is still mounted: unmount the volume there first, or add --wait to "+
			"go step by step", c.Slots.name(used))
	}
	return nil
}

// nextGradual has new members join before old ones leave, and keeps at most one slot without a
// member. All slots that have to go are mounted.
func (c *Cluster) nextGradual(want Table) (slot int, _ *Obstacle) {
	all := c.Slots.all()
	if vacant := all &^ c.Mounted; vacant != 0 {
		return 0, Obstaclef(syscall.EBUSY, "%s has no member: mount the volume there with quorum_slot_nr=%d or auto",
			c.Slots.name(vacant), vacant.first())
	}
	if deaf := all &^ c.Voting; deaf != 0 {
		return 0, Obstaclef(syscall.EBUSY, "the member of %s does not hear the leader: see scoutfs health",
			c.Slots.name(deaf))
	}
	for nr, addr := range want {
		if addr.IsValid() && !c.Slots[nr].IsValid() && !slices.Contains(c.Slots[:], addr) {
			return nr, nil
		}
	}
	switch {
	case all.count() == 1:
		return 0, Obstaclef(syscall.EINVAL, "%s is the only one, so it must stay until another member runs: "+
			"give the new slot another number and another address or port, or use --offline", c.Slots.name(all))
	case c.Leaving != 0:
		return 0, c.stillLeaving(c.Leaving)
	}
	old := c.Slots.except(want)
	var inTheWay Set // these go first, while the others can still serve
	for nr, addr := range c.Slots {
		if want[nr].IsValid() || slices.Contains(want[:], addr) {
			inTheWay |= old & (1 << nr)
		}
	}
	return 0, Obstaclef(syscall.EBUSY, "%s goes next: unmount the volume there", c.Slots.name(cmp.Or(inTheWay, old)))
}

func (c *Cluster) stillLeaving(s Set) *Obstacle {
	return Obstaclef(syscall.EAGAIN, "the mount of %s has not left yet, since a majority needs it: "+
		"mount the other members", c.Slots.name(s))
}

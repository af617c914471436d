// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"errors"
	"net"

	"scoutfs/format"
)

// SlotReader is a mount that follows changes of the quorum slots. See
// doc/reference/protocol.md#changing-the-slots.
type SlotReader interface {
	// TakeSlots returns the newest table that the mount has read. It has the own slot with its
	// address, and the next server is started with it. TakeSlots does not block.
	TakeSlots() format.QuorumConfig
	// ReadSlots reads the table from the device. It fails with [ErrReconfigured] if this mount can
	// no longer be a member.
	ReadSlots() error
}

// followSlots makes the member use the table of its mount. A leader stays leader.
func (a *Agent) followSlots() {
	if a.o.Slots == nil {
		return
	}
	cfg := a.o.Slots.TakeSlots()
	if cfg == a.o.Super.Quorum {
		return
	}
	a.o.Super.Quorum = cfg
	a.setAddrs()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.setSlots(a.present())
}

// catchUp reads the table after a record has found it changed. It returns nil if the member can
// begin again, and all other errors as they are.
func (a *Agent) catchUp(err error) error {
	if a.o.Slots == nil || !errors.Is(err, ErrReconfigured) {
		return err
	}
	if err := a.o.Slots.ReadSlots(); err != nil {
		return err
	}
	a.followSlots()
	return nil
}

func (a *Agent) setAddrs() {
	a.sending.Lock()
	defer a.sending.Unlock()
	for slot := range a.addrs {
		a.addrs[slot] = nil
		if ap, ok := SlotAddr(&a.o.Super.Quorum, slot); ok && slot != a.o.Slot {
			a.addrs[slot] = net.UDPAddrFromAddrPort(ap)
		}
	}
}

func (a *Agent) present() (slots [format.QuorumSlots]bool) {
	for slot := range slots {
		_, slots[slot] = SlotAddr(&a.o.Super.Quorum, slot)
	}
	return slots
}

// setSlots sets the rules of a table, and returns the number of its slots. Votes that were
// collected under another table do not count.
func (c *Core) setSlots(present [format.QuorumSlots]bool) (n int) {
	for slot, p := range present {
		if p {
			n++
			continue
		}
		c.sent[slot] = peerMsg{}
		c.recv[slot] = peerMsg{}
		c.seen[slot] = peerMsg{}
		c.extended &^= 1 << slot
	}
	c.cfg.Present = present
	c.needed = VotesNeeded(n)
	c.pair = n == 2
	if c.role == RoleCandidate {
		c.become(RoleFollower)
	}
	c.bits = 0
	c.free = 0
	c.excused = 0
	c.yield = 0
	return n
}

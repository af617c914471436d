// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/slotaddr"
	"scoutfs/quorum/slotchange"
)

// This file decides when a mount is the member of a quorum slot. See
// doc/reference/protocol.md#taking-a-slot.

const (
	startPoll  = 250 * time.Millisecond // between the attempts of a mount that cannot start without its slot
	memberPoll = time.Second
	// rivalTurn is how long a mount leaves its slot to another one that has taken it. Mounts
	// without a server show no sign of life, so two of them take turns until one has a server.
	rivalTurn = 30 * time.Second
)

// ownSlot is a quorum slot with the address that it had when the mount chose it.
type ownSlot struct {
	nr   int
	addr netip.AddrPort
}

// member is what a mount knows about its own slot.
type member struct {
	chosen   atomic.Pointer[ownSlot] // nil while the slot is that of the options
	obstacle atomic.Pointer[error]   // why the mount does not vote with its slot
	stop     func()                  // stops memberLoop and waits for it; nil if there is none

	// Only bringUp and then memberLoop use these fields.
	lost time.Time // when another mount has last taken the slot
	told roleNews  // what a server has confirmed last
}

// roleNews says that the server of a term knows whether the mount has a slot.
type roleNews struct {
	term    uint64
	hasSlot bool
}

// slotWaitError says that the mount may get its slot later.
type slotWaitError struct{ error }

// Slot returns the mount's quorum slot, or [mountstate.NoSlot]. With [Options.AutoSlot] it can
// change.
func (m *Mount) Slot() int { return m.ownSlot().nr }

func (m *Mount) ownSlot() ownSlot {
	if s := m.member.chosen.Load(); s != nil {
		return *s
	}
	addr, _ := quorum.SlotAddr(&m.super.Quorum, m.o.QuorumSlot)
	return ownSlot{m.o.QuorumSlot, addr}
}

// startMember waits until the mount has its slot, or needs none. The mount writes no quorum block
// and greets no server meanwhile, so a wrong number or address does not disturb the cluster.
func (m *Mount) startMember(ctx context.Context) error {
	for {
		err := m.takeSlot(ctx)
		if damaged := new(format.CorruptError); errors.As(err, &damaged) {
			return fmt.Errorf("%w (unmount everywhere, then run scoutfs check --repair)", err)
		}
		if _, mayPass := errors.AsType[slotWaitError](err); err != nil && !mayPass {
			return err
		}
		m.noteObstacle(err)
		if err == nil || m.o.Inherit != nil { // programs wait during an upgrade
			return nil
		}
		if !syncs.Sleep(ctx, startPoll) {
			return err
		}
		if err := m.chooseSlot(); err != nil {
			return err
		}
	}
}

func (m *Mount) startMemberLoop() {
	ctx, cancel := context.WithCancel(m.ctx)
	done := make(chan struct{})
	m.member.stop = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		m.memberLoop(ctx)
	}()
}

// lastAgent returns the agent, or nil, and makes sure that no other one is started.
func (m *Mount) lastAgent() *quorum.Agent {
	if m.member.stop != nil {
		m.member.stop()
	}
	return m.agent.Load()
}

// memberLoop makes the mount vote whenever it can.
func (m *Mount) memberLoop(ctx context.Context) {
	for syncs.Sleep(ctx, memberPoll) {
		m.dropLostSlot()
		if m.agent.Load() == nil && !m.leaving.Load() {
			err := m.chooseSlot()
			if err == nil {
				err = m.takeSlot(ctx)
			}
			if ctx.Err() == nil {
				m.noteObstacle(err)
			}
		}
		m.tellRole(ctx)
	}
}

func (m *Mount) noteObstacle(err error) {
	if err == nil {
		m.member.obstacle.Store(nil)
	} else if last := m.member.obstacle.Swap(&err); last == nil || (*last).Error() != err.Error() {
		m.log.Warn("waiting for the quorum slot: check the addresses of the hosts, and quorum_slot_nr", "err", err)
	}
}

// dropLostSlot stops an agent whose slot another mount has taken, or the volume no longer has. A
// follower writes no records, so it would not notice that before the next election.
func (m *Mount) dropLostSlot() {
	a := m.agent.Load()
	if a == nil || a.IsLeader() {
		return
	}
	qb, err := quorum.ReadSlot(m.dev.meta, m.super.Hdr.Fsid, m.Slot())
	isTaken := err == nil && qb.Events[format.QuorumBegin].Rid != m.rid
	if !isTaken && !m.isSlotRemoved() {
		return
	}
	_ = a.Close() // it cannot record its end in the slot of another mount
	m.agent.Store(nil)
	m.member.lost = time.Now()
}

// isSlotRemoved reports whether a mount has chosen a slot just when a leader removed it.
func (m *Mount) isSlotRemoved() bool {
	s := m.member.chosen.Load()
	if s == nil || s.nr == mountstate.NoSlot {
		return false
	}
	super, err := m.cache.ReadSuper()
	return err == nil && super.Quorum.Slots[s.nr].AddrPort() != s.addr
}

// chooseSlot gives a mount with AutoSlot the slot whose address its host has now. No agent runs.
func (m *Mount) chooseSlot() error {
	if !m.o.AutoSlot {
		return nil
	}
	if m.isSlotRemoved() {
		m.setSlot(ownSlot{nr: mountstate.NoSlot})
		_, _ = m.followSlots() // the next connection or change reads them too
	}
	addrs, err := m.o.Host.Addresses()
	if err != nil {
		return err
	}
	slots := &m.current().Quorum
	nr, err := slotaddr.SlotOf(slots, addrs)
	addr, _ := quorum.SlotAddr(slots, nr)
	next := ownSlot{nr, addr}
	if err != nil || next == m.ownSlot() {
		return err
	}
	m.setSlot(ownSlot{nr: mountstate.NoSlot})
	if nr == mountstate.NoSlot {
		return nil
	}
	if err := m.lockSlot(nr); err != nil {
		return err
	}
	m.setSlot(next)
	m.log.Info("this host has the address of a quorum slot now", "slot", nr, "addr", addr)
	return nil
}

func (m *Mount) setSlot(s ownSlot) {
	m.member.chosen.Store(&s)
	if s.nr == mountstate.NoSlot {
		_ = m.port.adjust() // only taking the port can fail
	}
	if c := m.client.Load(); c != nil {
		c.SetQuorum(s.nr != mountstate.NoSlot)
	}
}

// takeSlot makes one attempt to start the agent, if the mount has a slot.
func (m *Mount) takeSlot(ctx context.Context) error {
	s := m.ownSlot()
	if s.nr == mountstate.NoSlot {
		return nil
	}
	if err := m.confirmSlot(); err != nil { // another host may have the slot by now
		return err
	}
	if err := m.checkVacant(ctx, s); err != nil {
		return err
	}
	if m.client.Load() != nil && m.isDeclaredDead() {
		return errors.New("the other hosts take this mount for dead: mount the volume anew")
	}
	err := m.startQuorum(ctx)
	if errors.Is(err, syscall.EADDRNOTAVAIL) { // at boot the network can count as online too early
		return slotWaitError{lacksAddress(s)}
	}
	if err == nil {
		m.holdPort()
	}
	return err
}

func (m *Mount) isDeclaredDead() bool {
	return slices.Contains(m.fencing.deadMounts(), m.rid) || m.fencing.arbiter.WasAccepted() && m.isForgotten()
}

func lacksAddress(s ownSlot) error {
	return fmt.Errorf("this host lacks the address %s of quorum slot %d: add the address, "+
		"or mount with another quorum_slot_nr", s.addr.Addr(), s.nr)
}

// checkVacant fails if another mount uses the slot. It can take some seconds.
func (m *Mount) checkVacant(ctx context.Context, s ownSlot) error {
	qb, err := quorum.ReadSlot(m.dev.meta, m.super.Hdr.Fsid, s.nr)
	if err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	owner := qb.Events[format.QuorumBegin].Rid
	if owner == 0 || owner == m.rid || m.fencing.knownDead(owner) {
		return nil
	}
	if !qb.InUse() || time.Since(m.member.lost) >= rivalTurn {
		if lives, err := m.showsLife(ctx, &qb); !lives {
			return err
		}
	}
	return slotWaitError{fmt.Errorf("quorum slot %d is in use by mount %s of another host: give the address %s and "+
		"the slot to only one host", s.nr, text.Hex16(owner), s.addr.Addr())}
}

// showsLife watches the data device for the last mount of a slot. The network cannot tell, since
// this host has the same address. Silence is no proof of death, and no fence relies on it.
func (m *Mount) showsLife(ctx context.Context, qb *format.QuorumBlock) (bool, error) {
	rid := qb.Events[format.QuorumBegin].Rid
	// A mount that is being upgraded has recorded END, but stays in the list.
	if in, err := m.listed(rid); !in && (err == nil || !qb.InUse()) {
		return false, nil
	}
	return m.stampPair().Hears(ctx, rid)
}

// tellRole tells each server whether the mount has a slot, which may have changed since its first
// greeting.
func (m *Mount) tellRole(ctx context.Context) {
	c := m.client.Load()
	news := roleNews{c.Term(), m.Slot() != mountstate.NoSlot}
	if !m.o.AutoSlot || news == m.member.told || !c.Connected() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, unwindWait)
	defer cancel()
	if _, err := rpc.CmdOpenInoMap.Call(ctx, c, slotchange.Role(m.rid, news.hasSlot)); err == nil {
		m.member.told = news
	}
}

// describeSlot compares the mount's slot with the addresses of the host.
func (m *Mount) describeSlot(s *mountstate.Cluster) {
	addrs, err := m.o.Host.Addresses()
	for _, a := range addrs {
		if a.IsGlobalUnicast() {
			s.HostAddresses = append(s.HostAddresses, a.String())
		}
	}
	own := m.ownSlot()
	switch obstacle := m.member.obstacle.Load(); {
	case obstacle != nil && m.client.Load() == nil:
		s.ServerError = (*obstacle).Error()
	case obstacle != nil:
		s.SlotError = (*obstacle).Error()
	case err == nil && own.nr != mountstate.NoSlot && !own.addr.Addr().IsLoopback() &&
		!slices.Contains(addrs, own.addr.Addr()):
		s.SlotError = lacksAddress(own).Error()
	}
}

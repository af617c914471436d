// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// addressPoll is how often a member tries to bind an address that its host lacks.
const addressPoll = 250 * time.Millisecond

// startMember is startQuorum, but waits for the address of the slot. At boot the network can count
// as online before that address is assigned, or while IPv6 still checks it for duplicates. The
// mount writes no quorum block meanwhile, so a wrong slot number does not disturb the owner of that
// slot.
func (m *Mount) startMember(ctx context.Context) error {
	var reason *error
	defer func() { m.runner.failure.CompareAndSwap(reason, nil) }()
	for {
		err := m.startQuorum(ctx)
		if damaged := new(format.CorruptError); errors.As(err, &damaged) {
			return fmt.Errorf("%w (unmount everywhere, then run scoutfs check --repair)", err)
		}
		if !errors.Is(err, syscall.EADDRNOTAVAIL) || m.o.Inherit != nil { // programs wait during an upgrade
			return err
		}
		if reason == nil {
			addr, _ := quorum.SlotAddr(&m.super.Quorum, m.o.QuorumSlot)
			reason = new(fmt.Errorf("this host lacks the address %s of quorum slot %d: add the address, "+
				"or mount with another quorum_slot_nr", addr.Addr(), m.o.QuorumSlot))
			m.runner.failure.Store(reason)
			m.log.Warn("waiting for the address of the slot: check the network and quorum_slot_nr", "err", err)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(addressPoll):
		}
	}
}

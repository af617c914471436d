// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"sync"

	"scoutfs/format"
	"scoutfs/internal/fence/proof"
	"scoutfs/internal/fence/stamp"
	"scoutfs/quorum"
)

// yielder keeps one of two members that do not hear each other from taking the lead, unless
// that can help. See doc/guide/fencing.md#when-a-fence-fails.
type yielder struct {
	unfenced sync.Map    // has the rids for which a request of this mount's server has failed
	seen     stamp.Stamp // of the goroutine that calls keepYielding
}

// keepYielding is called once a second. It may block on the device.
func (m *Mount) keepYielding() {
	a := m.agent.Load()
	if a == nil {
		return
	}
	a.KeepYielding(func() bool {
		before, now := m.yielder.seen, m.stampPair().Latest()
		m.yielder.seen = now
		if now.Rid != before.Rid || now.Beat <= before.Beat {
			return false // the leader may be dead
		}
		// A mount that has not joined has no locks, and may replace one that was just fenced.
		joined, err := m.listed(m.rid)
		return err == nil && !joined || m.lease.valid() || !m.mayFence(now.Rid, int(now.Slot))
	})
}

// mayFence reports whether this mount might get a member fenced if it led. The first attempt always
// might, since any program can answer a request.
func (m *Mount) mayFence(rid format.Rid, slot int) bool {
	if _, failed := m.yielder.unfenced.Load(rid); !failed || m.keeper != nil {
		return true
	}
	addr, _ := quorum.SlotAddr(&m.super.Quorum, slot)
	return proof.DaemonRuns.IsSet(m.o.RunDir) && !proof.AgentRefused.IsSet(m.o.RunDir) &&
		proof.ReadReach(m.o.RunDir).Has(addr.Addr().String())
}

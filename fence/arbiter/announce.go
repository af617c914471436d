// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"slices"

	"scoutfs/format"
)

// Unsettled returns those mounts of this host whose deaths may have to be announced. The list of
// dead mounts can lose entries, so a death is announced for as long as a server waits for it.
func (m *Machine) Unsettled(registered []format.Rid) []format.Rid {
	m.mu.Lock()
	defer m.mu.Unlock()
	var rids []format.Rid
	for _, rid := range registered {
		if rid != m.own && !m.settled[rid] {
			rids = append(rids, rid)
		}
	}
	return rids
}

// Proven is the event that mounts are dead. A server would have to fence those in awaited.
func (m *Machine) Proven(dead, awaited []format.Rid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, rid := range dead {
		m.settled[rid] = !slices.Contains(awaited, rid)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"time"

	"scoutfs/fence/proof"
)

// lastForeignCrash is for [volume.Options]. A cluster key keeps the kernel module out. Without one,
// each fenced mount may be of the module, unless a daemon has seen its process exit. The module's
// leaders keep no history, so it may crash at any time while it has a quorum slot.
func (m *Mount) lastForeignCrash() (last time.Time, _ error) {
	if m.keys.State().Mode().IsEnforced() {
		return last, nil
	}
	super, err := m.cache.ReadSuper()
	if err != nil {
		return last, err
	}
	for _, member := range m.keys.Blocks().Members(&super.Quorum) {
		if member.MayBeModule() {
			return time.Now(), nil
		}
	}
	events, err := m.fencing.blocks().History()
	for _, e := range events {
		if e.How != proof.HowExited && e.Time.After(last) {
			last = e.Time
		}
	}
	return last, err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

// MayRecall reports whether the caller may wait for offline data, and so cause a recall. The
// members of [Tunables.NoRecallGID] may not.
func (v *Volume) MayRecall(c *Caller) bool {
	gid := v.tun.NoRecallGID.Load()
	return gid == 0 || c.HasGroup == nil || !c.HasGroup(c.PID, gid)
}

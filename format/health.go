// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import "time"

// HealthGroup is the group of an OPEN_INO_MAP request that checks whether a mount's devices
// respond. It contains no inode. So mounts of the original, and of versions without this check,
// respond as for any group without open inodes: with zeros.
const HealthGroup = ^uint64(0)

// healthMagic is the first word of a response with a [Health].
const healthMagic = 0x68746c6165486673

// Health is a mount's report on its devices.
type Health struct {
	// Stalled is for how long a device of the mount has had requests and completed none.
	Stalled time.Duration
}

// SetHealth encodes h in a response.
func (m *NetOpenInoMap) SetHealth(h Health) {
	m.Bits = [len(m.Bits)]uint64{healthMagic, uint64(h.Stalled / time.Millisecond)}
}

// Health decodes a response; ok is false if the mount does not support the request.
func (m *NetOpenInoMap) Health() (h Health, ok bool) {
	if m.Args.Group != HealthGroup || m.Bits[0] != healthMagic {
		return h, false
	}
	const most = uint64(1<<63-1) / uint64(time.Millisecond)
	return Health{Stalled: time.Duration(min(m.Bits[1], most)) * time.Millisecond}, true
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"scoutfs/volume"
)

// metaPath serves META_PATH.
func (r *request) metaPath() (int, error) {
	if capabilitiesOf(&r.caller)>>volume.CapSysAdmin&1 == 0 {
		return 0, syscall.EPERM
	}
	clear(r.out) // Linux copies all of it
	return copy(r.out, r.f.opts.MetaPath), nil
}

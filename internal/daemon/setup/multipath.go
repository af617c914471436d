// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"scoutfs/internal/daemon/fstab"
	"scoutfs/internal/fence/reserve"
	"scoutfs/internal/fsck/devices"
)

// multipathPatience allows two minutes for a failover of paths, as the deployment guide does.
const multipathPatience = "lock_revoke_timeout_ms=135000"

// adviseOnMultipath names the settings that a volume on multipath devices lacks. It changes none,
// because all hosts should have the same. options are those of the line in fstab.
func (h *Host) adviseOnMultipath(v Volume, options string) {
	if !h.isOnMultipath(v.Meta) && !h.isOnMultipath(v.Data) {
		return
	}
	if _, isChosen := fstab.Option(options, "lock_revoke_timeout_ms"); !isChosen {
		h.say("warning: a slow failover of multipath would have this host fenced: add the option %s on all hosts",
			multipathPatience)
	}
	if warning := devices.CheckMultipath(v.Meta, v.Data); warning != "" {
		h.say("warning: %s", warning)
	}
}

func (h *Host) isOnMultipath(device string) bool {
	number := deviceNumber(device)
	return number != "" && reserve.FindMultipath(h.root+"/sys/dev/block/"+number) != ""
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"scoutfs/block/reserve"
	"scoutfs/daemon/fstab"
	"scoutfs/offline/devices"
)

// The option that allows two minutes for a failover of paths.
const (
	revokeTimeout     = "lock_revoke_timeout_ms"
	multipathPatience = revokeTimeout + "=135000"
)

// patienceFor returns the option that a line with some options lacks for a volume on multipath
// devices, or nil. Without it, a slow failover of paths would have the host fenced.
func (h *Host) patienceFor(v Volume, options string) []string {
	if _, isChosen := fstab.Option(options, revokeTimeout); isChosen || !h.usesMultipath(v) {
		return nil
	}
	return []string{multipathPatience}
}

// adviseOnMultipath names the setting that multipathd lacks for a reserved volume.
func (h *Host) adviseOnMultipath(v Volume) {
	if !h.usesMultipath(v) {
		return
	}
	if warning := devices.CheckMultipath(v.Meta, v.Data); warning != "" {
		h.say("warning: %s", warning)
	}
}

func (h *Host) usesMultipath(v Volume) bool {
	return h.isOnMultipath(v.Meta) || h.isOnMultipath(v.Data)
}

func (h *Host) isOnMultipath(device string) bool {
	number := deviceNumber(device)
	return number != "" && reserve.FindMultipath(h.root+"/sys/dev/block/"+number) != ""
}

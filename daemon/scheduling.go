// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"scoutfs/host/process"
	"scoutfs/mount"
)

// schedulingStatus is the content of the status file scheduling.json.
type schedulingStatus struct {
	IdlePolicy bool   `json:"idle_policy"`
	Reason     string `json:"reason,omitempty"`
}

// withSchedulingStatus returns a status tree with scheduling.json added.
func (d *Daemon) withSchedulingStatus(root *mount.Node) *mount.Node {
	isOff := d.opts.NoIdleSched
	return withSysfsFile(root, mount.JSONNode("scheduling.json", func() any {
		if isOff {
			return schedulingStatus{Reason: "the mount has the option noidlesched"}
		}
		on, reason := process.IdlePolicy()
		return schedulingStatus{on, reason}
	}))
}

// keepCallersInPlace keeps Linux from moving applications to other CPUs after their requests.
func (d *Daemon) keepCallersInPlace() {
	if !d.opts.NoIdleSched {
		go process.KeepCallersInPlace()
	}
}

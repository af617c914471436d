// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"scoutfs/host/callers"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// newWaits returns the table of the requests that wait, or nil if no kernel sends requests.
func (f *FS) newWaits() *callers.Waits {
	if f.kernel == nil {
		return nil
	}
	room := &callers.Room{Log: f.log, Open: func() (callers.BackgroundLimit, error) {
		return mountpoint.OpenBackground(f.kernel.Device())
	}}
	host := callers.Host{AccountOf: procfs.AccountOf, HasLeft: procfs.Process.HasLeftProgram, Waiting: room.Waiting}
	host.IsScarce = f.opts.ZeroCopy.IsOn
	return callers.NewWaits(host, f.log)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"scoutfs/internal/mountpoint"
	"scoutfs/internal/procfs"
	"scoutfs/internal/waits"
)

// newWaits returns the table of the requests that wait, or nil if no kernel sends requests.
func (f *FS) newWaits() *waits.Waits {
	if f.kernel == nil {
		return nil
	}
	room := &waits.Room{Log: f.log, Open: func() (waits.BackgroundLimit, error) {
		return mountpoint.OpenBackground(f.kernel.Device())
	}}
	host := waits.Host{AccountOf: procfs.AccountOf, HasLeft: procfs.Process.HasLeftProgram, Waiting: room.Waiting}
	host.IsScarce = f.opts.ZeroCopy.IsOn
	return waits.NewWaits(host, f.log)
}

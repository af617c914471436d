// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// dying reports whether no program will get the reply to an interrupted request:
// its thread is being killed, or the connection has ended. The kernel sends one
// INTERRUPT for the first signal of any kind, and none when the thread is killed
// later.
func (f *FS) dying(c *volume.Caller) bool {
	return f.kernel.HasEnded() || c.PID == 0 || procfs.IsKilled(c.PID)
}

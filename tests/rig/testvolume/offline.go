// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"math/rand/v2"
	"testing"

	"scoutfs/tests/rig/simdisk"
)

// Open starts a server on the disks of a volume that has no mounts.
func Open(t testing.TB, meta, data *simdisk.Disk) *Volume {
	t.Helper()
	v := onDisks(t, meta, data)
	v.start()
	v.rids = rand.NewPCG(v.Super.Seq, 0).Uint64() >> 1 // no earlier mount has had the next ones
	t.Cleanup(v.Close)
	return v
}

// Stop is [Volume.Close] without the check, for a volume that a test has damaged.
func (v *Volume) Stop() {
	v.t.Helper()
	v.closed = true
	for _, m := range v.running() {
		m.Unmount()
	}
	v.server.Stop()
}

// Check is [Volume.Check] for the disks of any volume. It makes no allowance for a crash.
func Check(t testing.TB, meta, data *simdisk.Disk) {
	t.Helper()
	(&Volume{Meta: meta, Data: data, t: t}).Check()
}

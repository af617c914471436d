// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"testing"

	"scoutfs/host/procfs"
)

func TestCacheSize(t *testing.T) {
	for limit, want := range map[uint64]uint64{
		0: 8, 256 << 20: 64, 2047 << 20: 511, 2 << 30: 0, procfs.NoMemoryLimit: 0,
	} {
		if got := cacheMiBWithin(limit); got != want {
			t.Errorf("%d MiB under a limit of %d bytes, want %d", got, limit, want)
		}
	}
	d := &Daemon{args: &Args{}}
	if d.opts.CacheSizeMB = 4096; d.cacheMiB() != 4096 {
		t.Errorf("%d MiB with the option", d.cacheMiB())
	}
	if d.args.CacheMiB = 64; d.cacheMiB() != 64 {
		t.Errorf("%d MiB with the flag and the option", d.cacheMiB())
	}
}

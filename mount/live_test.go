// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"runtime"
	"strconv"
	"sync"
	"testing"

	"scoutfs/mount/mountstate"
)

// Writes to the files of different options at the same time all hold, also for the volume.
func TestLiveOptionsAtOnce(t *testing.T) {
	var l liveOptions
	l.store(DefaultOptions())
	var wg sync.WaitGroup
	for name, read := range map[string]func() uint64{
		"lock_idle_count":        func() uint64 { return l.snapshot().LockIdleCount },
		"data_prealloc_blocks":   l.tunables.DataPreallocBlocks.Load,
		"lock_revoke_timeout_ms": func() uint64 { return l.snapshot().LockRevokeMS },
	} {
		opt := *findOption(name)
		opt.field = func(o *mountstate.MountOptions) any {
			runtime.Gosched() // another write begins in the middle of this one, also on one CPU
			return findOption(name).field(o)
		}
		wg.Go(func() {
			for v := uint64(20000); v < 21000; v++ {
				if err := l.set(&opt, strconv.FormatUint(v, 10)); err != nil {
					t.Error(err)
				}
				runtime.Gosched()
				if read() != v {
					t.Errorf("%s: wrote %d, read %d", name, v, read())
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestPreallocatesOnlyIfAsked(t *testing.T) {
	for options, want := range map[string]uint64{
		"noacl": 0, "data_prealloc_blocks=8": 8, "data_prealloc_blocks=2048": 2048, "data_prealloc_contig_only=1": 2048,
	} {
		var l liveOptions
		o, err := WithOptions(DefaultOptions(), options)
		l.store(o)
		if got := l.tunables.DataPreallocBlocks.Load(); got != want || err != nil {
			t.Errorf("%s: %d blocks, want %d: %v", options, got, want, err)
		}
	}
}

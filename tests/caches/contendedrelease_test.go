// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// A mount releases a file by its number while another mount wants the same lock. Its kernel does
// not know the file, and no revocation may wait for that to change.
func TestReleaseDelaysNoRevocation(t *testing.T) {
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	Write(t, b.On("released"), "data")
	Write(t, b.On("near"), "")
	m, err := client.Open(a.Mnt)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	var st unix.Stat_t
	NoError(t, "stat", unix.Stat(b.On("released"), &st))
	file, err := m.Attrs(format.Ino(st.Ino))
	NoError(t, "attributes", err)
	Within(t, nodes, Limit, func() {
		var stop atomic.Bool
		var releasing sync.WaitGroup
		for range 4 {
			releasing.Go(func() {
				for ok := true; ok && !stop.Load(); {
					ok = NoError(t, "release", m.Release(file.Ino, file.Version, file.Size))
				}
			})
		}
		for first := a.Counter("lock_invalidate_request"); !t.Failed() && !stop.Load(); {
			NoError(t, "stat", unix.Stat(b.On("near"), &st))
			NoError(t, "chmod", os.Chmod(b.On("near"), 0o600))
			stop.Store(a.Counter("lock_invalidate_request") >= first+100)
		}
		stop.Store(true)
		releasing.Wait()
	})
	if n := a.Counter("kernel_stuck_reply_expired"); n != 0 {
		t.Errorf("%d revocations have waited for the kernel", n)
	}
}

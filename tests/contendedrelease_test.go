// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
)

// A mount releases a file by its number while another mount wants the same lock. Its kernel does
// not know the file, and no revocation may wait for that to change.
func TestReleaseDelaysNoRevocation(t *testing.T) {
	nodes := newCluster(t, 2, noTurns)
	a, b := nodes[0], nodes[1]
	write(t, b.on("released"), "data")
	write(t, b.on("near"), "")
	m, err := client.Open(a.mnt)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	var st unix.Stat_t
	noError(t, "stat", unix.Stat(b.on("released"), &st))
	file, err := m.Attrs(format.Ino(st.Ino))
	noError(t, "attributes", err)
	within(t, nodes, limit, func() {
		var stop atomic.Bool
		var releasing sync.WaitGroup
		for range 4 {
			releasing.Go(func() {
				for ok := true; ok && !stop.Load(); {
					ok = noError(t, "release", m.Release(file.Ino, file.Version, file.Size))
				}
			})
		}
		for first := a.counter("lock_invalidate_request"); !t.Failed() && !stop.Load(); {
			noError(t, "stat", unix.Stat(b.on("near"), &st))
			noError(t, "chmod", os.Chmod(b.on("near"), 0o600))
			stop.Store(a.counter("lock_invalidate_request") >= first+100)
		}
		stop.Store(true)
		releasing.Wait()
	})
	if n := a.counter("kernel_stuck_reply_expired"); n != 0 {
		t.Errorf("%d revocations have waited for the kernel", n)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// A thinly provisioned data device runs out of space after a write has returned. The data survives,
// and fsync waits until there is space again.
func TestWritebackToFullDevice(t *testing.T) {
	pool := openDir(t)
	noError(t, "mount the pool", syscall.Mount("tmpfs", pool, "tmpfs", 0, "size=4m"))
	t.Cleanup(func() { _ = syscall.Unmount(pool, syscall.MNT_DETACH) })
	v := unformatted(t)
	v.data = filepath.Join(pool, "data")
	noError(t, "make the device", os.WriteFile(v.data, nil, 0o600))
	noError(t, "size the device", os.Truncate(v.data, 16<<30))
	v.must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	v.mount()
	v.sh("cat /dev/zero > " + pool + "/other || true; seq 20000 > ../want; dd if=../want of=f bs=1M status=none")
	synced := make(chan error, 1)
	go func() { _, err := v.trySh("sync f"); synced <- err }()
	testenv.Await(t, "the log says why", func() bool { return strings.Contains(v.log(), "no space left on device") })
	if len(synced) > 0 {
		t.Fatalf("fsync has ended while the device is full: %v", <-synced)
	}
	noError(t, "make room", os.Remove(pool+"/other"))
	noError(t, "fsync", <-synced)
	v.kill()
	v.mount().sh("cmp f ../want")
}

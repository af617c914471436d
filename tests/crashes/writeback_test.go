// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// mountOverFullPool mounts a volume whose thinly provisioned data device takes no writes.
func mountOverFullPool(t *testing.T) (v *Volume, makeRoom func()) {
	pool := OpenDir(t)
	NoError(t, "mount the pool", syscall.Mount("tmpfs", pool, "tmpfs", 0, "size=4m"))
	t.Cleanup(func() { _ = syscall.Unmount(pool, syscall.MNT_DETACH) })
	v = Unformatted(t)
	v.Data = filepath.Join(pool, "data")
	NoError(t, "make the device", os.WriteFile(v.Data, nil, 0o600))
	NoError(t, "size the device", os.Truncate(v.Data, 16<<30))
	v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Mount()
	v.Sh("cat /dev/zero > " + pool + "/other || true")
	return v, func() { NoError(t, "make room", os.Remove(pool+"/other")) }
}

// The data of a small file is durable in its record, before the data device has room for it.
func TestRecordsBesideFullDevice(t *testing.T) {
	v, makeRoom := mountOverFullPool(t)
	v.Sh("seq 20000 > ../want; dd if=../want of=f bs=1M conv=fsync status=none")
	testenv.Await(t, "the commit fails", func() bool { return strings.Contains(v.Log(), "no space left on device") })
	v.Kill()
	makeRoom()
	v.Mount().Sh("cmp f ../want")
}

// The data device runs out of space after a write has returned that is too large for a record. The
// data survives, and fsync waits until there is space again.
func TestWritebackToFullDevice(t *testing.T) {
	v, makeRoom := mountOverFullPool(t)
	v.Sh("seq 100000 > ../want; dd if=../want of=f bs=1M status=none")
	synced := make(chan error, 1)
	go func() { _, err := v.TrySh("sync f"); synced <- err }()
	testenv.Await(t, "the log says why", func() bool { return strings.Contains(v.Log(), "no space left on device") })
	if len(synced) > 0 {
		t.Fatalf("fsync has ended while the device is full: %v", <-synced)
	}
	makeRoom()
	NoError(t, "fsync", <-synced)
	v.Kill()
	v.Mount().Sh("cmp f ../want")
}

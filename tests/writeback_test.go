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
)

// A thinly provisioned data device runs out of space after a write has returned. The data survives
// until there is space again.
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
	if out, err := v.trySh("sync f"); err == nil || !strings.Contains(out, "Input/output error") {
		t.Errorf("fsync while the device is full: %v, %q", err, out)
	}
	if log := v.log(); !strings.Contains(log, "no space left on device") {
		t.Errorf("the log does not say why:\n%s", log)
	}
	v.sh("rm " + pool + "/other; touch g; sync g")
	v.kill()
	v.mount().sh("cmp f ../want")
}

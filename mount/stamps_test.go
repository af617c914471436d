// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount"
)

// snapshotData copies the start of the data device, which is all that a volume without file data
// uses.
func (v *vol) snapshotData() string {
	path, head := v.data+".snapshot", make([]byte, 256<<10)
	f, err := os.Open(v.data)
	must(v.t, err)
	defer f.Close()
	_, err = f.ReadAt(head, 0)
	must(v.t, err)
	must(v.t, os.WriteFile(path, head, 0o600))
	must(v.t, os.Truncate(path, 16<<30))
	return path
}

func TestStaleDataDevice(t *testing.T) {
	v := newVol(t, 1)
	leader := v.open(v.options(0))
	snapshot := v.snapshotData()
	refused := func(slot int) {
		t.Helper()
		o := v.options(slot)
		o.Device = snapshot
		m, err := v.tryOpen(o)
		if err == nil {
			m.Abort()
		}
		if !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), snapshot+" is a stale copy") {
			t.Fatalf("a mount with slot %d and the snapshot: %v", slot, err)
		}
	}
	refused(mount.NoSlot)
	follower := v.open(v.options(mount.NoSlot))
	mkfile(t, follower, "new")
	v.close(follower)
	v.close(leader)
	refused(0)

	v.data = snapshot
	o := v.options(0)
	o.AcceptStaleDevice = true
	v.close(v.open(o))
	v.close(v.open(v.options(0)))
	v.check()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/devices"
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
	refused(mountstate.NoSlot)
	follower := v.open(v.options(mountstate.NoSlot))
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

// overwrite replaces bytes of a device, and returns the old ones.
func (v *vol) overwrite(path string, off int64, with []byte) []byte {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_SYNC, 0)
	must(v.t, err)
	defer f.Close()
	old := make([]byte, len(with))
	_, err = f.ReadAt(old, off)
	must(v.t, err)
	_, err = f.WriteAt(with, off)
	must(v.t, err)
	return old
}

// The super block goes back with its spares and the stamp, so that only the data device shows it.
func TestOutdatedSuperIsRefused(t *testing.T) {
	v := newVol(t, 1)
	v.close(v.open(v.options(0)))
	old := v.overwrite(v.meta, 0, make([]byte, 128<<10))
	v.overwrite(v.meta, 0, old)
	m := v.open(v.options(0))
	mkfile(t, m, "new")
	v.close(m)
	v.overwrite(v.meta, 0, old)
	m, err := v.tryOpen(v.options(0))
	if err == nil {
		m.Abort()
	}
	if err == nil || !strings.Contains(err.Error(), "back in time") {
		t.Errorf("got %v", err)
	}
	meta, data, err := devices.OpenUnused(v.meta, v.data)
	must(t, err)
	_, err = devices.RepairSupers(t.Context(), io.Discard, meta, data, devices.SuperOptions{Write: true, Risk: true})
	must(t, errors.Join(err, meta.Close(), data.Close()))
	m = v.open(v.options(0))
	if got := names(t, m); len(got) != 1 {
		t.Errorf("the volume has %v", got)
	}
	v.close(m)
	v.check()
}

func TestLostDataSuperIsSeen(t *testing.T) {
	v := newVol(t, 1)
	m := v.open(v.options(0))
	super := v.overwrite(v.data, block.SuperOff, make([]byte, format.SmallSize))
	awaitVitals(t, m, "damage", func(v *mount.Vitals) bool { return v.Corrupt == 1 })
	mkfile(t, m, "new")
	v.close(m)
	v.overwrite(v.data, block.SuperOff, super)
	v.check()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block/reserve"
	"scoutfs/cluster/rpc"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

// A mount is fenced during its upgrade. The new program must not register again, and must notice.
// The test is not parallel, since it replaces the reservations of all devices.
func TestUpgradeDoesNotRegister(t *testing.T) {
	v := newVol(t, 1)
	var own, other reserve.Pair
	var commands atomic.Int64
	for i, path := range []string{v.meta, v.data} {
		disk := simdisk.New(1<<20, simdisk.Options{})
		port := disk.Port(path, simdisk.NVMe)
		port.SetFault(func(c *reserve.Command) error {
			if c != nil {
				commands.Add(1)
			}
			return nil
		})
		own[i], other[i] = port, disk.Port(path, simdisk.NVMe)
	}
	must(t, other.Enable())
	defer mount.SetOpenDisk(func(_, name string) reserve.Disk {
		return own[slices.Index([]string{v.meta, v.data}, name)]
	})()
	o := v.options(0)
	m := v.open(o)
	mkfile(t, m, "kept")
	must(t, m.Volume().Fsync(&root, 1))
	m.Abort() // in place of the exec
	must(t, other.Join(reserve.MountKey(1<<32), func(k reserve.Key) bool { return k == reserve.Key(m.Rid()) }))

	device := func(path string) int {
		fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
		must(t, err)
		return fd
	}
	inherited := v.options(mountstate.NoSlot)
	inherited.Inherit = &mount.State{
		Rid: m.Rid(), Meta: device(v.meta), Data: device(v.data), Live: []byte("{}"),
		Session: new(rpc.Session), Volume: new(volume.State),
	}
	before, began := commands.Load(), time.Now()
	if _, err := v.tryOpen(inherited); err == nil || time.Since(began) >= waitAll || commands.Load() != before {
		t.Fatalf("the new program has sent %d commands: %v", commands.Load()-before, err)
	}
	m = v.open(o)
	if got := names(t, m); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the files are %q", got)
	}
	v.close(m)
}

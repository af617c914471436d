// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"os"
	"testing"

	"scoutfs/host/procfs"
	"scoutfs/volume"
)

func TestIdentify(t *testing.T) {
	us := uint32(os.Geteuid())
	told := volume.Caller{UID: 7, GID: 8, PID: int32(os.Getpid())}
	identify(&told)
	if told.UID != 7 || told.GID != 8 {
		t.Errorf("ids that the kernel told became %d:%d", told.UID, told.GID)
	}
	c := volume.Caller{UID: unknownID, GID: unknownID, PID: int32(os.Getpid())}
	identify(&c)
	if c.UID != us || c.GID != uint32(os.Getegid()) {
		t.Errorf("this process has %d:%d", c.UID, c.GID)
	}
	if uid, _, _ := procfs.FileIDs(c.PID); uid != us { // for kernels that cannot be asked otherwise
		t.Errorf("/proc says %d", uid)
	}
	unseen := volume.Caller{UID: unknownID, GID: unknownID}
	identify(&unseen)
	if unseen.UID != unknownID || unseen.GID != unknownID {
		t.Errorf("a process of another PID namespace has %d:%d", unseen.UID, unseen.GID)
	}
}

func TestKernelThreadIsNotCapable(t *testing.T) {
	own := &volume.Caller{PID: int32(os.Getpid())}
	if capableProcess(own, volume.CapSysAdmin) != capable(own, volume.CapSysAdmin) {
		t.Error("a process has lost its capabilities")
	}
	all, _ := procfs.All()
	for _, p := range all {
		c := &volume.Caller{PID: int32(p)}
		if name, _ := p.Name(); name == "ksoftirqd/0" && capable(c, volume.CapSysAdmin) {
			if capableProcess(c, volume.CapSysAdmin) {
				t.Error("a kernel thread counts as an administrator")
			}
			return
		}
	}
	t.Skip("this process cannot look at kernel threads")
}

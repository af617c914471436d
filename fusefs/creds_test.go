// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"os"
	"testing"

	"scoutfs/internal/host/procfs"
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

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// TestMountBeforeRingsClose: a new mount starts while the kernel still has the rings of a killed
// daemon. The dead mount then answers ECANCELED instead of ENOTCONN.
func TestMountBeforeRingsClose(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f; sync f")
	if locks := RidLocks(v.PID()); len(locks) != 2 {
		t.Errorf("the daemon has the locks %q, want one on each device", locks)
	}
	rings := CopyFiles(t, v.PID(), "anon_inode:[io_uring]")
	v.KillProcess()
	time.AfterFunc(time.Second, func() { CloseFiles(rings) })
	v.Mount().Sh(`[ "$(cat f)" = kept ]`)
}

// The kernel may keep the files of a killed daemon for long, as on a busy host. Meanwhile health
// reports the dead mount although it does not answer, and a new mount waits for the devices.
func TestKilledDaemonKeepsItsFiles(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f; sync f")
	connections, devices := CopyFiles(t, v.PID(), "/dev/fuse"), CopyFiles(t, v.PID(), v.Meta)
	if len(connections) == 0 || len(devices) == 0 {
		t.Fatalf("the daemon has the connections %v and the devices %v", connections, devices)
	}
	v.KillProcess()
	out, _ := Command(Limit, Bin, "health", "--run-dir="+v.Run)
	CloseFiles(connections)
	if !strings.HasPrefix(out, "SCOUTFS CRITICAL: dead_mount") {
		t.Errorf("health says %q", out)
	}
	time.AfterFunc(5*time.Second, func() { CloseFiles(devices) })
	v.Mount().Sh(`[ "$(cat f)" = kept ]`)
}

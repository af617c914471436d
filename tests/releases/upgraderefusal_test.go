// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

func TestUpgradeRefusedOnHungDevice(t *testing.T) {
	v, r := MountOverRoute(t)
	v.Sh("echo kept > f")
	r.Hang()
	v.RefusesUpgrade("the commit does not end|does not answer")
	r.Release()
	testenv.Await(t, "an upgrade succeeds", func() bool { _, err := v.Upgrade(); return err == nil })
	v.Sh("[ $(cat f) = kept ]")
}

// The leader resigns for its upgrade, so it refuses while the members that answer could not elect
// the next one.
func TestUpgradeRefusedWithoutMajority(t *testing.T) {
	nodes := NewCluster(t, 3)
	l := Leader(t, nodes)
	rest := Others(nodes, l)
	l.Sh("echo kept > f")
	rest[0].Umount()
	pid := rest[1].PID()
	NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	testenv.Await(t, "the leader misses the member", func() bool {
		return strings.Contains(l.QuorumStatus(l.Mnt), "silent")
	})
	l.RefusesUpgrade("members that the next election needs|has no server")
	NoError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
	testenv.Await(t, "an upgrade succeeds", func() bool { _, err := l.Upgrade(); return err == nil })
	rest[1].Sh("[ $(cat f) = kept ]")
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// refusesUpgrade checks that the command fails with a reason that matches a regular expression.
func (v *volume) refusesUpgrade(reason string) {
	v.t.Helper()
	out, err := v.upgrade()
	if err == nil || !regexp.MustCompile("is not upgraded and continues: .*("+reason+")").MatchString(out) {
		v.t.Errorf("upgrade: %v, want a refusal with %q: %s", err, reason, out)
	}
}

func TestUpgradeRefusedOnHungDevice(t *testing.T) {
	v, r := mountOverRoute(t)
	v.sh("echo kept > f")
	r.hang()
	v.refusesUpgrade("the commit does not end|does not answer")
	r.release()
	testenv.Await(t, "an upgrade succeeds", func() bool { _, err := v.upgrade(); return err == nil })
	v.sh("[ $(cat f) = kept ]")
}

// The leader resigns for its upgrade, so it refuses while the members that answer could not elect
// the next one.
func TestUpgradeRefusedWithoutMajority(t *testing.T) {
	nodes := newCluster(t, 3)
	l := leader(t, nodes)
	rest := others(nodes, l)
	l.sh("echo kept > f")
	rest[0].umount()
	pid := rest[1].pid()
	noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	testenv.Await(t, "the leader misses the member", func() bool {
		return strings.Contains(l.quorumStatus(l.mnt), "silent")
	})
	l.refusesUpgrade("members that the next election needs|has no server")
	noError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
	testenv.Await(t, "an upgrade succeeds", func() bool { _, err := l.upgrade(); return err == nil })
	rest[1].sh("[ $(cat f) = kept ]")
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// The devices of a mount hang while another mount waits for its lock: the log and the status of
// the leader name the mount, and it is fenced. Its own host reports which device hangs.
func TestHungDevices(t *testing.T) {
	ShortenTimeouts(t)
	h := NewHangingHosts(t, 3, QuickDeath+",lock_revoke_timeout_ms=20000")
	l := Leader(t, h.Nodes)
	rest := Others(h.Nodes, l)
	x, waits := rest[0], rest[1]
	x.Sh("echo kept > f; sync .; echo lost > g")
	h.Routes[x].Hang()
	done := make(chan string, 1)
	go func() {
		out, err := waits.TrySh("cat f; ls")
		done <- fmt.Sprint(out, err)
	}()
	testenv.Await(t, "the leader names the mount", func() bool {
		return strings.Contains(l.QuorumStatus(l.Mnt), "does not give back") && strings.Contains(l.Log(),
			"does not give back a lock")
	})
	testenv.Await(t, "its host names the device", func() bool {
		return strings.Contains(x.QuorumStatus(x.Mnt), x.Meta+" has completed no requests") ||
			strings.Contains(x.QuorumStatus(x.Mnt), x.Data+" has completed no requests")
	})
	select {
	case out := <-done:
		if !strings.HasPrefix(out, "kept\nf\n") {
			t.Errorf("the waiting mount sees %q", out)
		}
	case <-time.After(FenceLimit):
		t.Errorf("another mount still waits for the lock; the leader says\n%s", l.QuorumStatus(l.Mnt))
	}
}

// The devices of the leader hang: another member leads, and fences it.
func TestHungLeader(t *testing.T) {
	ShortenTimeouts(t)
	h := NewHangingHosts(t, 3, QuickDeath)
	l := Leader(t, h.Nodes)
	rest := Others(h.Nodes, l)
	rest[0].Sh("echo kept > f; sync f")
	h.Routes[l].Hang()
	Within(t, rest, FenceLimit, func() {
		rest[0].Sh("echo more > g; sync g")
		rest[1].Sh("cat f g")
	})
	if next := Leader(t, rest); next == l {
		t.Error("the old leader leads")
	}
	if log := l.Log(); !strings.Contains(log, "another member has to lead") {
		t.Errorf("the leader did not step down:\n%s", log)
	}
}

// A device hangs permanently: all commands end, with the reason. When it answers again the volume
// can be mounted.
func TestCommandsEndOnHungDevice(t *testing.T) {
	v, r := MountOverRoute(t)
	v.Sh("echo kept > f; sync f; echo lost > g")
	r.Hang()
	pid := v.PID()
	if out := v.QuorumStatus(v.Meta); !strings.Contains(out, v.Meta+"' does not answer") {
		t.Errorf("quorum-status of the device: %q", out)
	}
	began := time.Now()
	out, err := Command(time.Minute, Bin, "umount", "-f", v.Mnt)
	if err == nil || !strings.Contains(out, "does not answer") {
		t.Errorf("forced unmount: %v %s", err, out)
	}
	t.Logf("forced unmount took %v: %s", time.Since(began), out)
	if _, err := os.Stat(v.On("f")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the mount point after a forced unmount: %v", err)
	}
	r.Release()
	for syscall.Kill(pid, 0) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	v.Mount()
	v.Sh("[ $(cat f) = kept ]")
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

func ridOf(v *Volume) string {
	v.T.Helper()
	return Field(v.T, v.Must("statfs", "-s", "rid", "-p", v.Mnt))
}

// TestSupervisorAnnounces kills daemons on hosts without a fence agent. Only the supervisor can
// tell the other hosts: its attempt to mount again fails.
func TestSupervisorAnnounces(t *testing.T) {
	nodes := Separate(t, NewCluster(t, 3)).Nodes
	defer EndAll(nodes) // before the directories of the hosts are removed
	for _, leads := range []bool{false, true} {
		x := Victim(t, nodes, leads)
		broken := *x
		broken.Meta += ".missing"
		id := filepath.Base(filepath.Dir(x.Status("rid")))
		supervisor := exec.Command(Bin, append(broken.MountArgs(), "--supervise="+id)...)
		NoError(t, "supervisor", supervisor.Start())
		defer func() { _, _ = supervisor.Process.Kill(), supervisor.Wait() }()
		NoError(t, "stop", supervisor.Process.Signal(syscall.SIGSTOP))
		x.Sh("echo kept > f; sync f; touch lost")
		x.Kill()
		AwaitText(t, x.OutputOf("health"), `dead_mount`, `run: journalctl`)
		NoError(t, "continue", supervisor.Process.Signal(syscall.SIGCONT))
		Within(t, nodes, FenceLimit, func() { Others(nodes, x)[0].Sh("touch next; [ $(cat f) = kept ]") })
		x.Must("fence", "--announce", "--registry-dir", x.Run)
		if supervisor.Wait() == nil {
			t.Fatal("the supervisor has mounted the volume again")
		}
		AwaitText(t, x.OutputOf("health"), `run: scoutfs umount`)
		x.Mount()
	}
}

// TestConfirmOnAnyHost loses the leader's host while all agents fail. The next leader stays, the
// agents of both hosts are tried, and the follower's host confirms the death.
func TestConfirmOnAnyHost(t *testing.T) {
	ShortenTimeouts(t)
	h := Separate(t, NewCluster(t, 3, QuickDeath))
	defer EndAll(h.Nodes)
	h.Fenced("exit 1")
	x := Leader(t, h.Nodes)
	rid, rest := ridOf(x), Others(h.Nodes, x)
	trees := []string{rest[0].Status("quorum"), rest[1].Status("quorum")}
	x.Kill()
	for _, v := range rest {
		AwaitText(t, func() string {
			b, _ := os.ReadFile(filepath.Join(v.Run, "fenced.log"))
			return string(b)
		}, `could not be fenced.*`+rid)
	}
	follower := rest[slices.IndexFunc(trees, func(dir string) bool {
		b, _ := os.ReadFile(filepath.Join(dir, "is_leader"))
		return string(b) == "0"
	})]
	out := follower.Must("fence", "--confirm", "--registry-dir", follower.Run, "--run-dir", follower.Run, rid)
	if !strings.Contains(out, "the other hosts read it") {
		t.Errorf("the confirmation says: %s", out)
	}
	Within(t, h.Nodes, FenceLimit, func() { follower.Sh("touch next") })
	AwaitText(t, func() string { return follower.Must("fence", "--history", "-p", follower.Meta) }, rid+` .* confirmed`)
	for _, v := range rest {
		if strings.Contains(v.Log(), "server: earlier leader") {
			t.Error("a leader has given up")
		}
	}
	x.Mount()
}

// TestShutdownInTurn terminates the daemons of three hosts one after the other, as their shutdowns
// do. The second one leads. Two hosts then find all changes.
func TestShutdownInTurn(t *testing.T) {
	nodes := Separate(t, NewCluster(t, 3)).Nodes
	defer EndAll(nodes)
	l := Leader(t, nodes)
	rest := Others(nodes, l)
	for _, v := range []*Volume{rest[0], l, rest[1]} {
		pid := v.PID()
		v.Sh("echo kept >> f")
		NoError(t, "unmount", syscall.Unmount(v.Mnt, 0))
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited already
		WaitGone(t, pid, "SIGTERM")
	}
	l.Check()
	MountAll([]*Volume{rest[0], l})
	l.Sh("[ $(wc -l < f) = 3 ]")
}

// TestFenceDaemonAnnounces kills a follower that has no supervisor. Every agent fails, but the
// fence daemon of its host has the proof. The first time, the host has booted since.
func TestFenceDaemonAnnounces(t *testing.T) {
	h := Separate(t, NewCluster(t, 3))
	defer EndAll(h.Nodes)
	x := Victim(t, h.Nodes, false)
	x.End()
	x.Flags = nil // the default registry, which no other host has
	x.Mount()
	rid := ridOf(x)
	x.Sh("touch lost")
	x.Kill()
	NoError(t, "reboot", exec.Command("sh", "-ec", "rm "+x.Run+"/mounts/*.json; "+
		"sed -i 's/^boot_id .*/boot_id earlier/; s/^pulse .*/pulse stopped/' /var/lib/scoutfs/*/"+rid).Run())
	h.Fenced("exit 1")
	Within(t, h.Nodes, FenceLimit, func() { Others(h.Nodes, x)[0].Sh("touch booted") })
	x.Mount()
	x.Sh("touch lost")
	x.Kill()
	Within(t, h.Nodes, FenceLimit, func() { Others(h.Nodes, x)[0].Sh("touch next") })
	x.Mount()
}

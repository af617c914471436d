// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func ridOf(v *volume) string {
	v.t.Helper()
	return field(v.t, v.must("statfs", "-s", "rid", "-p", v.mnt))
}

// TestSupervisorAnnounces kills daemons on hosts without a fence agent. Only the supervisor can
// tell the other hosts: its attempt to mount again fails.
func TestSupervisorAnnounces(t *testing.T) {
	nodes := separate(t, newCluster(t, 3)).nodes
	defer endAll(nodes) // before the directories of the hosts are removed
	for _, leads := range []bool{false, true} {
		x := victim(t, nodes, leads)
		broken := *x
		broken.meta += ".missing"
		id := filepath.Base(filepath.Dir(x.status("rid")))
		supervisor := exec.Command(bin, append(broken.mountArgs(), "--supervise="+id)...)
		noError(t, "supervisor", supervisor.Start())
		defer func() { _, _ = supervisor.Process.Kill(), supervisor.Wait() }()
		noError(t, "stop", supervisor.Process.Signal(syscall.SIGSTOP))
		x.sh("echo kept > f; sync f; touch lost")
		x.kill()
		awaitText(t, x.outputOf("health"), `dead_mount`, `run: journalctl`)
		noError(t, "continue", supervisor.Process.Signal(syscall.SIGCONT))
		within(t, nodes, fenceLimit, func() { others(nodes, x)[0].sh("touch next; [ $(cat f) = kept ]") })
		x.must("fence", "--announce", "--registry-dir", x.run)
		if supervisor.Wait() == nil {
			t.Fatal("the supervisor has mounted the volume again")
		}
		awaitText(t, x.outputOf("health"), `run: scoutfs umount`)
		x.mount()
	}
}

// TestConfirmOnAnyHost loses the leader's host while all agents fail. The next leader stays, the
// agents of both hosts are tried, and the follower's host confirms the death.
func TestConfirmOnAnyHost(t *testing.T) {
	shortenTimeouts(t)
	h := separate(t, newCluster(t, 3, quickDeath))
	defer endAll(h.nodes)
	h.fenced("exit 1")
	x := leader(t, h.nodes)
	rid, rest := ridOf(x), others(h.nodes, x)
	trees := []string{rest[0].status("quorum"), rest[1].status("quorum")}
	x.kill()
	for _, v := range rest {
		awaitText(t, func() string {
			b, _ := os.ReadFile(filepath.Join(v.run, "fenced.log"))
			return string(b)
		}, `could not be fenced.*`+rid)
	}
	follower := rest[slices.IndexFunc(trees, func(dir string) bool {
		b, _ := os.ReadFile(filepath.Join(dir, "is_leader"))
		return string(b) == "0"
	})]
	out := follower.must("fence", "--confirm", "--registry-dir", follower.run, "--run-dir", follower.run, rid)
	if !strings.Contains(out, "the other hosts read it") {
		t.Errorf("the confirmation says: %s", out)
	}
	within(t, h.nodes, fenceLimit, func() { follower.sh("touch next") })
	awaitText(t, func() string { return follower.must("fence", "--history", "-p", follower.meta) }, rid+` .* confirmed`)
	for _, v := range rest {
		if strings.Contains(v.log(), "server: earlier leader") {
			t.Error("a leader has given up")
		}
	}
	x.mount()
}

// TestShutdownInTurn terminates the daemons of three hosts one after the other, as their shutdowns
// do. The second one leads. Two hosts then find all changes.
func TestShutdownInTurn(t *testing.T) {
	nodes := separate(t, newCluster(t, 3)).nodes
	defer endAll(nodes)
	l := leader(t, nodes)
	rest := others(nodes, l)
	for _, v := range []*volume{rest[0], l, rest[1]} {
		pid := v.pid()
		v.sh("echo kept >> f")
		noError(t, "unmount", syscall.Unmount(v.mnt, 0))
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited already
		waitGone(t, pid, "SIGTERM")
	}
	l.check()
	mountAll([]*volume{rest[0], l})
	l.sh("[ $(wc -l < f) = 3 ]")
}

// TestFenceDaemonAnnounces kills a follower that has no supervisor. Every agent fails, but the
// fence daemon of its host has the proof. The first time, the host has booted since.
func TestFenceDaemonAnnounces(t *testing.T) {
	h := separate(t, newCluster(t, 3))
	defer endAll(h.nodes)
	x := victim(t, h.nodes, false)
	x.end()
	x.flags = nil // the default registry, which no other host has
	x.mount()
	rid := ridOf(x)
	x.sh("touch lost")
	x.kill()
	noError(t, "reboot", exec.Command("sh", "-ec", "rm "+x.run+"/mounts/*.json; "+
		"sed -i 's/^boot_id .*/boot_id earlier/; s/^pulse .*/pulse stopped/' /var/lib/scoutfs/*/"+rid).Run())
	h.fenced("exit 1")
	within(t, h.nodes, fenceLimit, func() { others(h.nodes, x)[0].sh("touch booted") })
	x.mount()
	x.sh("touch lost")
	x.kill()
	within(t, h.nodes, fenceLimit, func() { others(h.nodes, x)[0].sh("touch next") })
	x.mount()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// quorumStatus is the part of `quorum-status --json` that scripts use.
type quorumStatus struct {
	Fsid       string
	Rid        string
	LeaderSlot *int `json:"leader_slot"`
	Server     *struct {
		State  string
		Mounts *int
	}
	Slots []struct {
		Slot       int
		Rid, State string
		Seen       *float64 `json:"seen_secs_ago"`
	}
	Fencing []struct{ Rid, Reason, File string }
}

// leader is the leader's slot, -1 without one.
func (s *quorumStatus) leader() int {
	if s.LeaderSlot == nil {
		return -1
	}
	return *s.LeaderSlot
}

func (s *quorumStatus) states() string {
	var b strings.Builder
	for _, slot := range s.Slots {
		fmt.Fprint(&b, slot.State, " ")
	}
	return b.String()
}

// askQuorum runs the command, whose exit code must agree with its output.
func askQuorum(t *testing.T, path string) (s quorumStatus) {
	t.Helper()
	var out, errOut bytes.Buffer
	c := exec.Command(bin, "quorum-status", "--json", "-p", path)
	c.Stdout, c.Stderr = &out, &errOut
	err := c.Run()
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	}
	if err := json.Unmarshal(out.Bytes(), &s); err != nil {
		t.Fatalf("quorum-status of %s: exit %d, %v: %s%s", path, code, err, out.String(), errOut.String())
	}
	if want := map[bool]int{true: 0, false: 2}[s.LeaderSlot != nil]; code != want {
		t.Errorf("quorum-status of %s: exit %d, want %d: %s", path, code, want, out.String())
	}
	return s
}

// awaitQuorum repeats the command until the test accepts the answer.
func awaitQuorum(t *testing.T, path, what string, ok func(s *quorumStatus) bool) quorumStatus {
	t.Helper()
	var s quorumStatus
	if !testenv.Until(time.Minute, func() bool { s = askQuorum(t, path); return ok(&s) }) {
		out, _ := command(limit, bin, "quorum-status", "-p", path)
		t.Fatalf("%s: not %s:\n%s", path, what, out)
	}
	return s
}

// TestQuorumStatus: the leader's host dies without proof, and quorum-status shows the new leader,
// the mount that it waits for, and the command that confirms its death.
func TestQuorumStatus(t *testing.T) {
	nodes := newCluster(t, 3, "quorum_heartbeat_timeout_ms=2000")
	first := askQuorum(t, nodes[0].mnt)
	if first.leader() < 0 {
		t.Fatalf("a mounted volume has no leader: %+v", first)
	}
	dead := nodes[first.leader()]
	for _, path := range []string{nodes[0].mnt, nodes[1].mnt + "/no/such/file", nodes[2].mnt, nodes[0].meta} {
		s := awaitQuorum(t, path, "all alive", func(s *quorumStatus) bool {
			return strings.Count(s.states(), "follower ") == 2
		})
		if s.leader() != dead.slot || s.Server.State != "up" || s.Fencing == nil || *s.Server.Mounts != 3 {
			t.Errorf("%s: %+v", path, s)
		}
	}
	out, err := command(limit, "sh", "-c", "cd "+nodes[1].mnt+" && "+bin+" quorum-status")
	if err != nil || strings.Count(out, "\n") != 5 ||
		!strings.Contains(out, fmt.Sprintf("slot %d leads, its server is up with 3 mounts\n", dead.slot)) ||
		!strings.Contains(out, "this mount\n") {
		t.Errorf("in the working directory: %v\n%s", err, out)
	}

	if err := os.Remove("/var/lib/scoutfs/" + first.Fsid + "/" + first.Slots[dead.slot].Rid); err != nil {
		t.Fatal(err) // this host now has no proof of the death
	}
	dead.kill()
	other := nodes[(dead.slot+1)%3]
	s := awaitQuorum(t, other.mnt, "fencing the dead leader", func(s *quorumStatus) bool {
		return s.leader() >= 0 && s.leader() != dead.slot && len(s.Fencing) == 1
	})
	if s.Fencing[0].Rid != first.Slots[dead.slot].Rid || s.Fencing[0].Reason != "quorum_block_leader" ||
		s.Server.State != "starting" {
		t.Errorf("%+v %+v", s.Fencing, s.Server)
	}
	out, err = command(limit, bin, "quorum-status", "-p", other.mnt)
	if err != nil || !strings.Contains(out,
		"make sure that it cannot write any more, then run here: scoutfs fence --confirm "+s.Fencing[0].Rid+"\n") {
		t.Errorf("%v\n%s", err, out)
	}
	other.must("fence", "--confirm", s.Fencing[0].Rid)
	awaitQuorum(t, other.mnt, "up again", func(s *quorumStatus) bool {
		return s.Server != nil && s.Server.State == "up" && len(s.Fencing) == 0 &&
			strings.Contains(s.states(), "silent")
	})
	out, err = command(limit, bin, "quorum-status", "-p", dead.mnt)
	if err != nil || !strings.Contains(out, "the daemon of "+dead.mnt+" is dead") {
		t.Errorf("dead mount: %v\n%s", err, out)
	}
	other.sh("echo alive > f")
	dead.mount()
	dead.sh("[ $(cat f) = alive ]")
}

// TestQuorumStatusWaiting: quorum-status accepts the directory of a mount that waits for other
// members, and the mount can be ended.
func TestQuorumStatusWaiting(t *testing.T) {
	v := newCluster(t, 3)[0]
	endAll(append(v.peers, v))
	if s := askQuorum(t, v.meta); s.leader() >= 0 || s.states() != "unmounted unmounted unmounted " {
		t.Errorf("after the end: %+v", s)
	}
	c := exec.Command(bin, v.mountArgs()...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	record := "/run/scoutfs/waiting/" + v.escaped() + ".json"
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(record); err == nil {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatal("no record of the waiting mount")
		}
	}
	// It polls the other members before it stands for election, so it stays a follower.
	awaitQuorum(t, v.mnt, "waiting", func(s *quorumStatus) bool {
		return s.states() == "follower unmounted unmounted "
	})
	text, _ := command(limit, bin, "quorum-status", "-p", v.mnt)
	if !strings.Contains(text, "no leader; 1 of the 2 votes needed can be heard\n") {
		t.Error(text)
	}
	for began := time.Now(); !strings.Contains(v.log(), "quorum-status -p "+v.mnt); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the log does not say that the mount waits")
		}
	}
	v.umount()
	if err := c.Wait(); err == nil || !strings.Contains(out.String(), "nterrupted") {
		t.Errorf("the mount command: %v %s", err, out.String())
	}
	if _, err := os.Stat(record); err == nil {
		t.Error("the record is still there")
	}
}

// TestStoppedDaemon: quorum-status names a stopped daemon, and neither the command nor other
// mounts wait for it.
func TestStoppedDaemon(t *testing.T) {
	v, other := newVolume(t).mount(), newVolume(t)
	if err := syscall.Kill(v.pid(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(v.pid(), syscall.SIGCONT)
	refused(t, []string{v.mnt, fmt.Sprint(v.pid()), "does not report its state"}, "quorum-status", "-p", v.mnt+"/d")
	other.mount()
	other.sh("echo x > f")
}

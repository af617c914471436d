// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

func states(s *QuorumStatus) string {
	var b strings.Builder
	for _, slot := range s.Slots {
		fmt.Fprint(&b, slot.State, " ")
	}
	return b.String()
}

// awaitQuorum repeats the command until the test accepts the answer.
func awaitQuorum(t *testing.T, path, what string, ok func(s *QuorumStatus) bool) QuorumStatus {
	t.Helper()
	var s QuorumStatus
	if !testenv.Until(time.Minute, func() bool { s = AskQuorum(t, path); return ok(&s) }) {
		out, _ := Command(Limit, Bin, "quorum-status", "-p", path)
		t.Fatalf("%s: not %s:\n%s", path, what, out)
	}
	return s
}

// TestQuorumStatus: the leader's host dies without proof, and quorum-status shows the new leader,
// the mount that it waits for, and the command that confirms its death.
func TestQuorumStatus(t *testing.T) {
	nodes := NewCluster(t, 3, "quorum_heartbeat_timeout_ms=2000")
	first := AskQuorum(t, nodes[0].Mnt)
	if first.Leader() < 0 {
		t.Fatalf("a mounted volume has no leader: %+v", first)
	}
	dead := nodes[first.Leader()]
	for _, path := range []string{nodes[0].Mnt, nodes[1].Mnt + "/no/such/file", nodes[2].Mnt, nodes[0].Meta} {
		s := awaitQuorum(t, path, "all alive", func(s *QuorumStatus) bool {
			return strings.Count(states(s), "follower ") == 2
		})
		if s.Leader() != dead.Slot || s.Server.State != "up" || s.Fencing == nil || *s.Server.Mounts != 3 {
			t.Errorf("%s: %+v", path, s)
		}
	}
	out, err := Command(Limit, "sh", "-c", "cd "+nodes[1].Mnt+" && "+Bin+" quorum-status")
	if err != nil || strings.Count(out, "\n") != 5 ||
		!strings.Contains(out, fmt.Sprintf("slot %d leads, its server is up with 3 mounts\n", dead.Slot)) ||
		!strings.Contains(out, "this mount\n") {
		t.Errorf("in the working directory: %v\n%s", err, out)
	}

	if err := os.Remove("/var/lib/scoutfs/" + first.Fsid + "/" + first.Slots[dead.Slot].Rid); err != nil {
		t.Fatal(err) // this host now has no proof of the death
	}
	dead.Kill()
	other := nodes[(dead.Slot+1)%3]
	s := awaitQuorum(t, other.Mnt, "fencing the dead leader", func(s *QuorumStatus) bool {
		return s.Leader() >= 0 && s.Leader() != dead.Slot && len(s.Fencing) == 1
	})
	if s.Fencing[0].Rid != first.Slots[dead.Slot].Rid || s.Fencing[0].Reason != "quorum_block_leader" ||
		s.Server.State != "starting" {
		t.Errorf("%+v %+v", s.Fencing, s.Server)
	}
	out, err = Command(Limit, Bin, "quorum-status", "-p", other.Mnt)
	if err != nil || !strings.Contains(out,
		"make sure that it cannot write any more, then run here: scoutfs fence --confirm "+s.Fencing[0].Rid+"\n") {
		t.Errorf("%v\n%s", err, out)
	}
	other.Must("fence", "--confirm", s.Fencing[0].Rid)
	awaitQuorum(t, other.Mnt, "up again", func(s *QuorumStatus) bool {
		return s.Server != nil && s.Server.State == "up" && len(s.Fencing) == 0 &&
			strings.Contains(states(s), "silent")
	})
	out, err = Command(Limit, Bin, "quorum-status", "-p", dead.Mnt)
	if err != nil || !strings.Contains(out, "the daemon of "+dead.Mnt+" is dead") {
		t.Errorf("dead mount: %v\n%s", err, out)
	}
	other.Sh("echo alive > f")
	dead.Mount()
	dead.Sh("[ $(cat f) = alive ]")
}

// TestQuorumStatusWaiting: quorum-status accepts the directory of a mount that waits for other
// members, and the mount can be ended.
func TestQuorumStatusWaiting(t *testing.T) {
	v := NewCluster(t, 3)[0]
	EndAll(append(v.Peers, v))
	if s := AskQuorum(t, v.Meta); s.Leader() >= 0 || states(&s) != "unmounted unmounted unmounted " {
		t.Errorf("after the end: %+v", s)
	}
	c := exec.Command(Bin, v.MountArgs()...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	record := "/run/scoutfs/waiting/" + v.Escaped() + ".json"
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(record); err == nil {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatal("no record of the waiting mount")
		}
	}
	// It polls the other members before it stands for election, so it stays a follower.
	awaitQuorum(t, v.Mnt, "waiting", func(s *QuorumStatus) bool {
		return states(s) == "follower unmounted unmounted "
	})
	text, _ := Command(Limit, Bin, "quorum-status", "-p", v.Mnt)
	if !strings.Contains(text, "no leader; 1 of the 2 votes needed can be heard\n") {
		t.Error(text)
	}
	for began := time.Now(); !strings.Contains(v.Log(), "quorum-status -p "+v.Mnt); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the log does not say that the mount waits")
		}
	}
	v.Umount()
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
	v, other := NewVolume(t).Mount(), NewVolume(t)
	if err := syscall.Kill(v.PID(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(v.PID(), syscall.SIGCONT)
	Refused(t, []string{v.Mnt, fmt.Sprint(v.PID()), "does not report its state"}, "quorum-status", "-p", v.Mnt+"/d")
	other.Mount()
	other.Sh("echo x > f")
}

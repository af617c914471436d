// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestKilled(t *testing.T) {
	if IsKilled(int32(os.Getpid())) {
		t.Error("this process is killed")
	}
	c := exec.Command("sleep", "100")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	pid := c.Process.Pid
	if IsKilled(int32(pid)) {
		t.Error("a process that sleeps is killed")
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	for !IsKilled(int32(pid)) { // as soon as the signal is there, and as a zombie
	}
	_ = c.Wait()
	if !IsKilled(int32(pid)) {
		t.Error("a process that is gone is not killed")
	}
}

// The line of groups can be far longer than one read, and the signals follow it.
func TestStatusWithManyGroups(t *testing.T) {
	var groups []uint32
	var line strings.Builder
	for i := range uint32(2000) {
		groups = append(groups, 1_000_000+i)
		fmt.Fprint(&line, 1_000_000+i, " ")
	}
	path := t.TempDir() + "/status"
	text := "Name:\tx\nGroups:\t" + line.String() + "\nSigPnd:\t0000000000000100\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err := readStatus(path); err != nil || string(s) != text || s.signals("SigPnd") != sigkill {
		t.Errorf("read %d of %d bytes: %v", len(s), len(text), err)
	}
	if os.Geteuid() != 0 {
		return // only root can set groups
	}
	tid := int32(startSleeper(t, &syscall.Credential{Uid: 7, Gid: 8, Groups: groups}).Process.Pid)
	if !HasGroup(tid, groups[0]) || !HasGroup(tid, groups[len(groups)-1]) {
		t.Error("the first or the last group is missing")
	}
	for gid := uint32(1); gid < 1_000_000; gid *= 10 { // a cut line ends with such a number
		if HasGroup(tid, gid) {
			t.Errorf("the process has group %d", gid)
		}
	}
	if uid, gid, err := FileIDs(tid); uid != 7 || gid != 8 || err != nil {
		t.Errorf("FileIDs = %d, %d, %v", uid, gid, err)
	}
}

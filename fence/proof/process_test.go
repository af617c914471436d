// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"scoutfs/fence/proof"
	"scoutfs/host/procfs"
)

// A process of another PID namespace is found by the number that it has there.
func TestProcessOfNamespace(t *testing.T) {
	us, err := proof.ThisProcess()
	if err != nil || us.LocalPID() != os.Getpid() || !us.Lives() {
		t.Fatalf("this process: %+v %v", us, err)
	}
	c := exec.Command("cat")
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
	}
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ENOSPC) {
		t.Skip("no user namespaces here: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	dir := fmt.Sprintf("/proc/%d", c.Process.Pid)
	ns, err := os.Readlink(dir + "/ns/pid")
	if err != nil {
		t.Fatal(err)
	}
	st, err := procfs.Process(c.Process.Pid).State()
	if err != nil {
		t.Fatal(err)
	}
	p := proof.Process{PID: 1, Namespace: ns, Start: st.Start}
	if got := p.LocalPID(); got != c.Process.Pid || !p.Lives() {
		t.Errorf("process 1 of %s is %d here, want %d", ns, got, c.Process.Pid)
	}
	in.Close()
	if err := c.Wait(); err != nil {
		t.Error(err)
	}
	if got := p.LocalPID(); got != 0 || p.Lives() {
		t.Errorf("after its end it is %d here", got)
	}
}

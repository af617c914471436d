// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// TestUmountOfOthers: umount names a mount that is no volume and leaves it mounted, also with -f.
func TestUmountOfOthers(t *testing.T) {
	dir := t.TempDir()
	Refused(t, []string{"nothing is mounted", dir}, "umount", dir)
	Refused(t, []string{"nothing is mounted", dir}, "umount", "-f", dir)
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16k"); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	Refused(t, []string{"tmpfs", dir}, "umount", dir)
	Refused(t, []string{"tmpfs", dir}, "umount", "-f", dir)
	if err := syscall.Unmount(dir, 0); err != nil {
		t.Errorf("it was unmounted: %v", err)
	}
}

// TestMountThroughSymlink: the mount is found by each name of its directory.
func TestMountThroughSymlink(t *testing.T) {
	v := NewVolume(t)
	real, link := v.Mnt, v.Mnt+"-link"
	if err := os.Symlink(real, link); err != nil {
		t.Fatal(err)
	}
	v.Mnt = link
	v.Mount()
	v.Mnt = real
	if v.PID() == 0 {
		t.Fatal("no record of the directory itself")
	}
	v.Umount()
	if v.PID() != 0 {
		t.Error("umount returned before the daemon had exited")
	}
}

// TestFullRunDirectory: a mount works without room for its record, and can be unmounted. It needs
// room only for its jobs, which could otherwise end with success after a crash.
func TestFullRunDirectory(t *testing.T) {
	v := NewVolume(t)
	v.Run = t.TempDir()
	if err := syscall.Mount("tmpfs", v.Run, "tmpfs", 0, "size=16k"); err != nil {
		t.Fatal(err)
	}
	run := v.Run
	defer syscall.Unmount(run, syscall.MNT_DETACH)
	if err := os.WriteFile(filepath.Join(run, "fill"), make([]byte, 64<<10), 0o600); err == nil {
		t.Fatal("it is not full")
	}
	Refused(t, []string{"jobs", "run directory", "no space left"}, v.MountArgs()...)
	MustSucceed(t, "make room for the jobs", syscall.Mount("tmpfs", run+"/jobs", "tmpfs", 0, "mode=755"))
	v.Mount()
	v.Sh("echo x > f")
	v.Umount()
	v.Run = RunDir
	v.Mount()
	v.Sh("[ $(cat f) = x ]")
}

// TestInterruptedCommand: a command that waits for a volume without a leader can be interrupted.
func TestInterruptedCommand(t *testing.T) {
	nodes := NewCluster(t, 3)
	rest := Others(nodes, Leader(t, nodes))
	v, dead := rest[0], []*Volume{rest[1], Leader(t, nodes)} // in the other order v could be elected in between
	rest[1].Sh("echo x > f")
	for _, n := range dead {
		n.Kill()
	}
	// without the record the command asks the mount
	c := exec.Command(Bin, "quorum-status", "--run-dir="+t.TempDir(), "-p", v.Mnt)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := EndOf(c)
	select {
	case err := <-ended:
		t.Fatalf("the volume answered without a leader: %v: %s", err, out.String())
	case <-time.After(2 * time.Second):
	}
	_ = c.Process.Signal(syscall.SIGINT)
	select {
	case <-ended:
	case <-time.After(20 * time.Second):
		t.Error("it does not end")
		_ = c.Process.Kill()
	}
	MountAll(dead)
}

// TestLateUnmount: an unmount that waits for other quorum members logs that. The command does
// not wait for a member on the same host.
func TestLateUnmount(t *testing.T) {
	nodes := NewCluster(t, 3)
	nodes[0].Umount()
	v := nodes[1]
	pid := v.PID()
	v.Sh("mkdir d; touch d/f; sync .")
	if out := v.Must("umount", v.Mnt); !strings.Contains(out, "still waiting") || !strings.Contains(out, nodes[2].Mnt) {
		t.Errorf("umount says only %q", out)
	}
	if !strings.Contains(v.Log(), "unmount the other members too") {
		t.Error("the log does not say what to do")
	}
	nodes[2].Sh("rm -r d") // takes locks from a mount whose kernel is gone
	nodes[2].Umount()
	if log := v.Log(); strings.Contains(log, "level=ERROR") || strings.Contains(log, "keeps inodes") {
		t.Errorf("a clean unmount complains:\n%s", log)
	}
	if _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
		t.Error("a daemon runs after the last umount")
	}
}

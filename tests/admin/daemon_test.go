// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// Exactly one process has the daemon's command line, which ends with DATA DIR.
func TestCommandLine(t *testing.T) {
	v := NewVolume(t).Mount()
	procs, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	n := 0
	for _, p := range procs {
		b, _ := os.ReadFile(p)
		args := strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
		if len(args) < 4 || !slices.Equal(args[len(args)-2:], []string{v.Data, v.Mnt}) {
			continue
		}
		n++
		if !strings.HasSuffix(args[0], "bin/scoutfs") || args[1] != "mount" {
			t.Errorf("command line %q", args)
		}
	}
	if n != 1 {
		t.Errorf("%d processes with the mount's command line, want 1", n)
	}
	out, err := Command(Limit, "findmnt", "-nv", "-o", "FSTYPE,SOURCE", "--mountpoint", v.Mnt)
	if f := strings.Fields(out); err != nil || len(f) != 2 || f[0] != "fuseblk.scoutfs" || f[1] != v.Data {
		t.Errorf("mount table: %q %v", out, err)
	}
	v.Umount()
	if v.PID() != 0 {
		t.Error("umount returned before the daemon had exited")
	}
}

func TestStatusTree(t *testing.T) {
	v := NewVolume(t).Mount()
	fsid, rid := Field(t, v.Must("statfs", "-s", "fsid", "-p", v.Mnt)), Field(t,
		v.Must("statfs", "-s", "rid", "-p", v.Mnt))
	dir := "/run/scoutfs/sysfs/f." + fsid[:6] + ".r." + rid[:6] + "/"
	for name, want := range map[string]string{
		"fsid": fsid + "\n", "rid": rid + "\n", "format_version": "2\n", "quorum/is_leader": "1",
		"mount_options/data_prealloc_blocks": "2048", "mount_options/metadev_path": v.Meta,
		"mount_options/quorum_slot_nr": "0\n",
	} {
		if b, err := os.ReadFile(dir + name); err != nil || string(b) != want {
			t.Errorf("%s: %q, want %q (%v)", name, b, want, err)
		}
	}
	b, err := os.ReadFile(dir + "quorum/status")
	for _, line := range []string{"quorum_slot_nr 0", "role 2 (leader)"} {
		if err != nil || !strings.Contains(string(b), line+"\n") {
			t.Errorf("quorum/status has no line %q: %s %v", line, b, err)
		}
	}
	if _, err := os.ReadDir(dir + "fence"); err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(dir+"mount_options/data_prealloc_blocks", []byte("512"), 0o644); err != nil {
		t.Error(err)
	}
	if b, _ := os.ReadFile(dir + "mount_options/data_prealloc_blocks"); string(b) != "512" {
		t.Errorf("changed option reads %q", b)
	}
	if err := os.WriteFile(dir+"mount_options/data_prealloc_blocks", []byte("nonsense"), 0o644); err == nil {
		t.Error("a bad value was taken")
	}
	v.Umount()
	if _, err := os.Stat(dir); err == nil {
		t.Error("the status tree is still there after umount")
	}
}

// A mount without a quorum slot waits for a server. It has a status tree meanwhile, and
// an interrupt of the command stops everything.
func TestWaitingMount(t *testing.T) {
	v := NewVolume(t)
	before, _ := filepath.Glob("/run/scoutfs/sysfs/*/rid")
	c := exec.Command(Bin, "mount", "-o", "metadev_path="+v.Meta, v.Data, v.Mnt)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	var found []string
	for range 200 {
		now, _ := filepath.Glob("/run/scoutfs/sysfs/*/rid")
		found = slices.DeleteFunc(now, func(p string) bool { return slices.Contains(before, p) })
		if len(found) > 0 {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	if len(found) != 1 {
		t.Fatalf("status trees of a waiting mount: %q", found)
	}
	if b, err := os.ReadFile(found[0]); err != nil || len(b) != 17 {
		t.Errorf("rid %q %v", b, err)
	}
	if err := c.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	ended := EndOf(c)
	select {
	case err := <-ended:
		if err == nil || !strings.Contains(out.String(), "nterrupted") {
			t.Errorf("interrupted mount: %v %s", err, out.String())
		}
	case <-time.After(30 * time.Second):
		_ = c.Process.Kill()
		t.Fatal("an interrupted mount does not end")
	}
	if _, err := os.Stat(found[0]); err == nil {
		t.Error("the status tree is still there")
	}
	v.Mount()
}

// In the foreground the daemon is the command itself, as for systemd.
func TestForeground(t *testing.T) {
	v := NewVolume(t)
	c := exec.Command(Bin, "mount", "-f", "-o", "metadev_path="+v.Meta+",quorum_slot_nr=0", v.Data, v.Mnt)
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: v.Mnt + ".notify", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	c.Env = append(os.Environ(), "NOTIFY_SOCKET="+v.Mnt+".notify")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	_ = socket.SetReadDeadline(time.Now().Add(time.Minute))
	told := make([]byte, 64)
	if n, err := socket.Read(told); err != nil || string(told[:n]) != "READY=1" {
		t.Errorf("systemd was told %q: %v", told[:n], err)
	}
	if v.PID() != c.Process.Pid {
		t.Errorf("daemon %d is not the command %d", v.PID(), c.Process.Pid)
	}
	v.Sh("echo x > f")
	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
	v.Check()
	v.Mount()
	v.Sh("cat f")
}

func TestInfoCommands(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("mkdir d; echo hello > d/f; ln d/f d/g; sync d/f")
	out := v.Must("stat", filepath.Join(v.Mnt, "d/f"))
	for _, want := range []string{"data_version      1\n", "online_blocks     1\n", "offline_blocks    0\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("stat: no %q in\n%s", want, out)
		}
	}
	ino := strings.TrimSpace(v.Sh("stat -c %i d/f"))
	if out := v.Must("ino-path", "-p", v.Mnt, ino); out != "d/f\nd/g\n" {
		t.Errorf("ino-path: %q", out)
	}
	if out := v.Must("get-referring-entries", "-p", v.Mnt, ino); strings.Count(out, "\n") != 2 ||
		!strings.Contains(out, "type 8 name g") {
		t.Errorf("get-referring-entries: %q", out)
	}
	if out := v.Must("walk-inodes", "-p", v.Mnt, "--", "data_seq", "0", "-1"); !strings.Contains(out, ino) {
		t.Errorf("walk-inodes has no %s:\n%s", ino, out)
	}
	if out := v.Must("get-allocated-inos", "-p", v.Mnt, "-i", ino); out != ino+"\n" {
		t.Errorf("get-allocated-inos has %q, not %s", out, ino)
	}
	if out := v.Must("df", "-p", v.Mnt); !strings.Contains(out, "MetaData") || !strings.Contains(out, "Data") {
		t.Errorf("df: %s", out)
	}
}

// The daemon does not keep files of the mount command's caller open, such as a lock file.
func TestDaemonInheritsNothing(t *testing.T) {
	v := NewVolume(t)
	lock := v.Meta + ".lock"
	args := append([]string{"-c", `exec 9>"$0"; "$@"`, lock, Bin}, v.MountArgs()...)
	if out, err := Command(Limit, "bash", args...); err != nil {
		t.Fatalf("mount: %v %s", err, out)
	}
	open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", v.PID()))
	if err != nil || len(open) == 0 {
		t.Fatal("no open files of the daemon: ", err)
	}
	for _, fd := range open {
		if to, _ := os.Readlink(fd); to == lock {
			t.Errorf("%s is %s", fd, to)
		}
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// Mounts of several mount namespaces share the run directory, but do not affect each other: none
// removes the status tree or ends the mount of another, even if both are on directories of the
// same name.
func TestMountNamespaces(t *testing.T) {
	enter := NewMountNamespace(t)
	near, far := NewVolume(t), NewVolume(t)
	far.Enter, far.Mnt = enter, near.Mnt
	near.Mount()
	far.Mount()
	t.Cleanup(func() { _, _ = far.Scoutfs("umount", far.Mnt) })
	later := NewVolume(t).Mount()
	status := func(v *Volume) string {
		fsid, rid := Field(t, v.Must("statfs", "-s", "fsid", "-p", v.Mnt)), Field(t,
			v.Must("statfs", "-s", "rid", "-p", v.Mnt))
		return fmt.Sprintf("/run/scoutfs/sysfs/f.%s.r.%s/fsid", fsid[:6], rid[:6])
	}
	farStatus := status(far)
	if out, err := RunIn(enter, "cat "+farStatus); err != nil {
		t.Errorf("the status tree of another namespace is gone: %v %s", err, out)
	}
	far.Must("quorum-status", "-p", far.Mnt)
	later.Umount()
	near.Umount()
	if out, err := RunIn(enter, "cat "+farStatus+" && mountpoint "+far.Mnt); err != nil {
		t.Errorf("after another namespace has unmounted: %v %s", err, out)
	}
	Refused(t, []string{"nothing is mounted", "nsenter -m -t"}, "umount", near.Mnt)
	if out, err := Command(Limit, Bin, "quorum-status", "-p", far.Mnt); err != nil ||
		!strings.Contains(out, "slot 0 leads") {
		t.Errorf("status of a mount in another namespace: %v %s", err, out)
	}
	Refused(t, []string{"slot 0", "nsenter -m -t"},
		MountWith("metadev_path="+far.Meta+",quorum_slot_nr=0", far.Data, near.Mnt)...)
	far.Umount()
	if _, err := os.Stat(filepath.Dir(farStatus)); err == nil {
		t.Error("the status tree stays after its mount")
	}
}

// A mount command that is killed or interrupted while it waits for a server leaves nothing
// behind, and its mount does not appear later.
func TestKilledMountCommand(t *testing.T) {
	enter := NewMountNamespace(t)
	v := NewVolume(t)
	waits := "metadev_path=" + v.Meta
	ours, viaMount := []string{Bin, "mount", "-o", waits, v.Data, v.Mnt}, slices.Concat(enter,
		[]string{"mount", "-t", "scoutfs", "-o", waits, v.Data, v.Mnt})
	for _, c := range []struct {
		args []string
		sig  syscall.Signal
	}{
		{ours, syscall.SIGKILL}, {ours, syscall.SIGTERM}, {ours, syscall.SIGINT}, {ours, syscall.SIGHUP},
		{viaMount, syscall.SIGTERM}, {viaMount, syscall.SIGKILL},
	} {
		if signal.Ignored(c.sig) { // then it is for commands, too: nohup does that
			continue
		}
		cmd := exec.Command(c.args[0], c.args[1:]...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		left := waitingMount(t, v)
		if err := cmd.Process.Signal(c.sig); err != nil {
			t.Error(err)
		}
		if err := cmd.Wait(); err == nil {
			t.Errorf("%q succeeds after %v", c.args, c.sig)
		}
		t.Logf("%v to %q", c.sig, c.args)
		awaitGone(t, left)
	}
	v.Mount()
	if n := strings.Count(v.Sh("cat /proc/self/mounts"), " "+v.Mnt+" "); n != 1 {
		t.Errorf("%d mounts", n)
	}
}

// A quorum member that is killed before an election has closed its slot.
func TestKilledMember(t *testing.T) {
	nodes := FormatCluster(t, 3, "127.0.0")
	v := nodes[0]
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		cmd := exec.Command(Bin, v.MountArgs()...)
		NoError(t, "mount", cmd.Start())
		left := waitingMount(t, v)
		NoError(t, "signal", cmd.Process.Signal(sig))
		if err := cmd.Wait(); err == nil {
			t.Errorf("the command succeeds after %v", sig)
		}
		awaitGone(t, left)
		v.Must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port),
			"-Q", fmt.Sprintf("1,127.0.0.2,%d", v.Port), "-F", v.Meta)
	}
}

// awaitGone waits until none of the files exists.
func awaitGone(t *testing.T, files []string) {
	t.Helper()
	isGone := func(path string) bool {
		_, err := os.Lstat(path)
		return errors.Is(err, os.ErrNotExist)
	}
	if !testenv.Until(time.Minute, func() bool { files = slices.DeleteFunc(files, isGone); return len(files) == 0 }) {
		t.Fatalf("still there: %q", files)
	}
}

// waitingMount waits until a daemon on v waits for a server, and returns the files that must
// vanish when it has ended.
func waitingMount(t *testing.T, v *Volume) []string {
	t.Helper()
	path := filepath.Join(RunDir, "waiting", v.Escaped()+".json")
	var r struct {
		PID int
		ID  string
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if b, err := os.ReadFile(path); err == nil {
			NoError(t, path, json.Unmarshal(b, &r))
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatal("no daemon waits")
		}
	}
	_, rid, _ := strings.Cut(r.ID, ".r.")
	entries, _ := filepath.Glob("/var/lib/scoutfs/*/" + rid + "*")
	if len(entries) != 1 {
		t.Errorf("entries in the registry: %q", entries)
	}
	return append(entries, path, fmt.Sprintf("/proc/%d", r.PID), filepath.Join(RunDir, "sysfs", r.ID),
		filepath.Join(RunDir, "debugfs", r.ID))
}

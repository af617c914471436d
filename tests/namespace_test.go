// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bufio"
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

	"scoutfs/tests/rig/testenv"
)

// helpersOf is a script that replaces the mount helpers for FUSE in /sbin by those of ScoutFS and
// those in its arguments.
const helpersOf = `set -e
sbin=$(readlink -f /sbin); mkdir "$DIR/sbin" "$DIR/real"
mount --bind "$sbin" "$DIR/real"
ln -s -t "$DIR/sbin" "$DIR/real"/*
rm -f "$DIR"/sbin/*mount.fuse* "$DIR"/sbin/*mount.scoutfs
ln -s "$BIN" "$DIR/sbin/mount.scoutfs"
ln -s "$BIN" "$DIR/sbin/mount.fuse.scoutfs"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuse.scoutfs-status"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuse.scoutfs"
ln -s "$BIN" "$DIR/sbin/mount.fuseblk.scoutfs"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuseblk.scoutfs"
for f; do ln -s "$f" "$DIR/sbin/${f##*/}"; done
mount --bind "$DIR/sbin" "$sbin"
umount -i -l -a -t fuse.scoutfs,fuseblk.scoutfs,fuse.scoutfs-status # these copies would keep them in use
echo ready; exec cat`

// newMountNamespace returns a command that runs other commands in a new mount namespace, where
// /sbin has the ScoutFS mount helpers and the given ones. Create it before the volumes that are
// mounted there.
func newMountNamespace(t *testing.T, more ...string) (enter []string) {
	t.Helper()
	umount, err := filepath.Abs("../packaging/umount.fuse.scoutfs")
	noError(t, "path", err)
	c := exec.Command("unshare", slices.Concat([]string{"--mount", "sh", "-c", helpersOf, "sh"}, more)...)
	c.Env = append(os.Environ(), "BIN="+bin, "UMOUNT="+umount, "DIR="+openDir(t))
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	noError(t, "namespace", err)
	out, err := c.StdoutPipe()
	noError(t, "namespace", err)
	if err := c.Start(); err != nil {
		t.Fatal("namespace: ", err)
	}
	t.Cleanup(func() {
		in.Close()
		noError(t, "namespace", c.Wait())
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("namespace: %q %v", line, err)
	}
	return []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", c.Process.Pid), "--"}
}

// runIn runs a shell script through a command that [newMountNamespace] returned.
func runIn(enter []string, script string) (string, error) {
	args := slices.Concat(enter, []string{"bash", "-c", strictBash + script})
	return command(limit, args[0], args[1:]...)
}

// Mounts of several mount namespaces share the run directory, but do not affect each other: none
// removes the status tree or ends the mount of another, even if both are on directories of the
// same name.
func TestMountNamespaces(t *testing.T) {
	enter := newMountNamespace(t)
	near, far := newVolume(t), newVolume(t)
	far.enter, far.mnt = enter, near.mnt
	near.mount()
	far.mount()
	t.Cleanup(func() { _, _ = far.scoutfs("umount", far.mnt) })
	later := newVolume(t).mount()
	status := func(v *volume) string {
		fsid, rid := field(t, v.must("statfs", "-s", "fsid", "-p", v.mnt)), field(t,
			v.must("statfs", "-s", "rid", "-p", v.mnt))
		return fmt.Sprintf("/run/scoutfs/sysfs/f.%s.r.%s/fsid", fsid[:6], rid[:6])
	}
	farStatus := status(far)
	if out, err := runIn(enter, "cat "+farStatus); err != nil {
		t.Errorf("the status tree of another namespace is gone: %v %s", err, out)
	}
	far.must("quorum-status", "-p", far.mnt)
	later.umount()
	near.umount()
	if out, err := runIn(enter, "cat "+farStatus+" && mountpoint "+far.mnt); err != nil {
		t.Errorf("after another namespace has unmounted: %v %s", err, out)
	}
	refused(t, []string{"nothing is mounted", "nsenter -m -t"}, "umount", near.mnt)
	if out, err := command(limit, bin, "quorum-status", "-p", far.mnt); err != nil ||
		!strings.Contains(out, "slot 0 leads") {
		t.Errorf("status of a mount in another namespace: %v %s", err, out)
	}
	refused(t, []string{"slot 0", "nsenter -m -t"},
		mountWith("metadev_path="+far.meta+",quorum_slot_nr=0", far.data, near.mnt)...)
	far.umount()
	if _, err := os.Stat(filepath.Dir(farStatus)); err == nil {
		t.Error("the status tree stays after its mount")
	}
}

// A mount command that is killed or interrupted while it waits for a server leaves nothing
// behind, and its mount does not appear later.
func TestKilledMountCommand(t *testing.T) {
	enter := newMountNamespace(t)
	v := newVolume(t)
	waits := "metadev_path=" + v.meta
	ours, viaMount := []string{bin, "mount", "-o", waits, v.data, v.mnt}, slices.Concat(enter,
		[]string{"mount", "-t", "scoutfs", "-o", waits, v.data, v.mnt})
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
	v.mount()
	if n := strings.Count(v.sh("cat /proc/self/mounts"), " "+v.mnt+" "); n != 1 {
		t.Errorf("%d mounts", n)
	}
}

// A quorum member that is killed before an election has closed its slot.
func TestKilledMember(t *testing.T) {
	nodes := formatCluster(t, 3, "127.0.0")
	v := nodes[0]
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		cmd := exec.Command(bin, v.mountArgs()...)
		noError(t, "mount", cmd.Start())
		left := waitingMount(t, v)
		noError(t, "signal", cmd.Process.Signal(sig))
		if err := cmd.Wait(); err == nil {
			t.Errorf("the command succeeds after %v", sig)
		}
		awaitGone(t, left)
		v.must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port),
			"-Q", fmt.Sprintf("1,127.0.0.2,%d", v.port), "-F", v.meta)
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
func waitingMount(t *testing.T, v *volume) []string {
	t.Helper()
	path := filepath.Join(runDir, "waiting", v.escaped()+".json")
	var r struct {
		PID int
		ID  string
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if b, err := os.ReadFile(path); err == nil {
			noError(t, path, json.Unmarshal(b, &r))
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
	return append(entries, path, fmt.Sprintf("/proc/%d", r.PID), filepath.Join(runDir, "sysfs", r.ID),
		filepath.Join(runDir, "debugfs", r.ID))
}

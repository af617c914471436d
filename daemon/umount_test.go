// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

// The umount of a member that other hosts need says so.
func TestExplainHeld(t *testing.T) {
	d := recordedDaemon(t)
	if err := d.rec.MarkHeld(2); err != nil {
		t.Fatal(err)
	}
	said, known := (&unmounter{run: d.args.runDir()}).explainWait(d.rec, "", false, nil)
	if !known || !strings.Contains(said, "committed") || !strings.Contains(said, "unmount the other hosts") {
		t.Errorf("umount says %q", said)
	}
}

// umount names a user that it finds only after its first message, and repeats neither message.
func TestExplainLater(t *testing.T) {
	d := recordedDaemon(t)
	var said strings.Builder
	var users []string
	explain := (&unmounter{run: d.args.runDir(), say: &said}).explainer(d.rec, "", false,
		func() []string { return users })
	for _, users = range [][]string{nil, nil, {"cat (pid 7)"}, {"cat (pid 7)"}, nil} {
		explain()
	}
	lines := strings.Split(strings.TrimSpace(said.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "still waiting") || !strings.Contains(lines[1], "cat (pid 7)") {
		t.Errorf("umount says %q", lines)
	}
}

// standIn starts a process that exits at any signal, and records it as the daemon of dir. kind is
// the directory of the record. The result returns the signal that has stopped the process.
func standIn(t *testing.T, run rundir.Dir, kind, dir string) (killedBy func() syscall.Signal) {
	t.Helper()
	c := exec.Command("sleep", "1000")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill() })
	state, err := procfs.Process(c.Process.Pid).State()
	if err != nil {
		t.Fatal(err)
	}
	record := fmt.Appendf(nil, `{"pid":%d,"start":%d,"dir":%q,"id":%q}`, c.Process.Pid, state.Start, dir, testID)
	path := filepath.Join(string(run), kind, "dir.json")
	if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o755), os.WriteFile(path, record, 0o644)); err != nil {
		t.Fatal(err)
	}
	return func() syscall.Signal {
		_ = c.Process.Kill() // it changes nothing if the command has waited for the process
		_ = c.Wait()
		return c.ProcessState.Sys().(syscall.WaitStatus).Signal()
	}
}

// A daemon gets a signal where umount(2) cannot or must not stop it, and the command waits for it.
func TestUnmountSignals(t *testing.T) {
	for _, c := range []struct {
		name, record     string
		force, hostStops bool
		want             syscall.Signal
	}{
		{name: "waits for a server", record: "waiting", want: syscall.SIGTERM},
		{name: "host shuts down", record: "mounts", hostStops: true, want: syscall.SIGTERM},
		{name: "forced", record: "mounts", force: true, want: syscall.SIGUSR1},
		{name: "forced while it waits", record: "waiting", force: true, want: syscall.SIGTERM},
	} {
		t.Run(c.name, func(t *testing.T) {
			run, dir := rundir.Dir(t.TempDir()), t.TempDir()
			killedBy := standIn(t, run, c.record, dir)
			var err error
			if c.force {
				err = ForceUnmount(run, dir)
			} else {
				u := unmounter{run: run, dir: dir, say: io.Discard, hostStops: func() bool { return c.hostStops }}
				err = u.unmount()
			}
			if got := killedBy(); err != nil || got != c.want {
				t.Errorf("the daemon got %q, want %q: %v", got, c.want, err)
			}
		})
	}
}

func TestUnmountOfNothing(t *testing.T) {
	run, dir := rundir.Dir(t.TempDir()), t.TempDir()
	expectError(t, Unmount(run, dir, false, io.Discard), syscall.EINVAL, "nothing is mounted on "+dir)
	expectError(t, ForceUnmount(run, dir), syscall.EINVAL, "nothing is mounted on "+dir)
}

// A directory that is already unmounted is no error while its daemon lives: the command waits for
// it.
func TestUnmountOfClosingDaemon(t *testing.T) {
	run, dir := rundir.Dir(t.TempDir()), t.TempDir()
	killedBy := standIn(t, run, "mounts", dir)
	exits := func() bool { killedBy(); return false } // the command has found the daemon by then
	u := unmounter{run: run, dir: dir, say: io.Discard, hostStops: exits}
	if err := u.unmount(); err != nil {
		t.Error(err)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// systemdCgroups returns the control groups of this process in the hierarchies that systemd uses.
func systemdCgroups(t *testing.T) (dirs []string) {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	noError(t, "read the control groups", err)
	mounts := map[string][]string{"name=systemd": {"systemd"}, "": {"unified", "."}}
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		for _, mount := range mounts[fields[1]] {
			dir := filepath.Join("/sys/fs/cgroup", mount, fields[2])
			if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err == nil {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// inNewCgroup returns a command that runs in a control group of its own. The end of the test kills
// the processes in that group, and removes it.
func inNewCgroup(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	var script string
	for _, parent := range systemdCgroups(t) {
		dir, err := os.MkdirTemp(parent, "scoutfs-test")
		noError(t, "make a control group", errors.Join(err, os.Chmod(dir, 0o755)))
		script += fmt.Sprintf("echo $$ >'%s/cgroup.procs'; ", dir)
		t.Cleanup(func() {
			if !testenv.Until(limit, func() bool { return removeCgroup(dir) == nil }) {
				t.Errorf("processes remain in %s", dir)
			}
		})
	}
	return exec.Command("sh", append([]string{"-ec", script + `exec "$0" "$@"`, name}, args...)...)
}

// removeCgroup kills the processes of a control group and of all groups below it, and removes the
// groups. It fails until the processes have exited.
func removeCgroup(dir string) error {
	pids, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	for text := range strings.FieldsSeq(string(pids)) {
		if pid, _ := strconv.Atoi(text); pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			_ = removeCgroup(filepath.Join(dir, e.Name())) // then its parent is busy
		}
	}
	if err := os.Remove(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

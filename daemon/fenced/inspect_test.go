// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/fence/proof"
)

// install writes files into a new directory, for which DIR stands in their texts. Names with a dot
// are not executable.
func install(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	syscall.ForkLock.RLock() // a child must not inherit a script that is open for writing
	defer syscall.ForkLock.RUnlock()
	for name, text := range files {
		mode, text := os.FileMode(0o644), strings.ReplaceAll(text, "DIR", dir)
		if !strings.Contains(name, ".") {
			mode, text = 0o755, "#!/bin/sh\n"+text
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

type files = map[string]string

func TestAgents(t *testing.T) {
	const look = "! grep -qsw $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/*/rid"
	for _, c := range []struct {
		name  string
		found bool
		files files
	}{
		{"local", true, files{"agent": look}},
		{"through ssh", true, files{"agent": "DIR/ssh host '" + look + "'", "ssh": "exit 0"}},
		{"builtins only", true, files{
			"agent": `d=/sys/fs; for f in $d/scoutfs/*/rid; do [ -e $f ] && exit 1; done; :`,
		}},
		{"any file system", true, files{"agent": `! grep -qs x /sys/fs/*/*/rid`}},
		{"after cd", true, files{"agent": `cd /sys; [ ! -d fs/scoutfs ]`}},
		{"joined from its parts", true, files{"agent": `: 'os.path.join("/sys", "fs", "scoutfs")'`}},
		{"wrapped twice", true, files{
			"agent": "timeout 60 DIR/second", "second": "exec DIR/third", "third": look,
		}},
		{"sourced", true, files{"agent": `. "$(dirname "$0")/lib.sh"`, "lib.sh": look}},
		// The guide lists these wrappers as not found.
		{"found through PATH", false, files{"agent": "PATH=DIR; third", "third": look}},
		{"wrapped by a computed name", false, files{"agent": `n=ir; "${0%/*}/th${n}d" & wait`, "third": look}},
		{"given to a shell", false, files{"agent": `cd DIR; sh -e old.sh`, "old.sh": look}},
		{"input of a shell", false, files{"agent": `sh <DIR/old.sh`, "old.sh": look}},
		{"command from a data file", false, files{
			"agent": `DIR/ssh host "$(cat DIR/c.txt)"`, "c.txt": look, "ssh": ":",
		}},
		// These agents are harmless.
		{"a comment", false, files{"agent": "# It doesn't use /sys/fs/scoutfs.\ntrue # or /sys/fs/scoutfs"}},
		{"another file system", false, files{
			"agent": "ls /sys/fs/fuse /sys/fs/cgroup $SCOUTFS_FENCED_REQ_RID; :",
		}},
		{"its log", false, files{"agent": "echo x | tee -a DIR/a.log", "a.log": proof.RefusalReason}},
		{"calls itself", false, files{"agent": `[ "$1" ] || DIR/agent again`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			agent := filepath.Join(install(t, c.files), "agent")
			if where := search([]string{agent}, nil).where; (where != "") != c.found {
				t.Errorf("Inspect has found %q", where)
			}
		})
	}
}

func TestConfiguration(t *testing.T) {
	dir := install(t, files{"old": "ls /sys/fs/scoutfs"})
	for _, c := range []struct {
		argv, env []string
		want      string
	}{
		{[]string{"/bin/sh", "-c", "ls /sys/fs/scoutfs"}, nil, "its arguments"},
		{[]string{"/bin/sh"}, []string{"A=b", "TREE=/sys/fs/scoutfs"}, "the variable TREE"},
		{[]string{"/usr/bin/env", dir + "/old"}, nil, "/old"},
		{[]string{"../../packaging/scoutfs-fence-ssh"}, []string{"A=b"}, ""},
		{[]string{"../../packaging/scoutfs-fence-hosts"}, nil, ""},
	} {
		if got := search(c.argv, c.env).where; !strings.HasSuffix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q, %q: found %q, want %q", c.argv, c.env, got, c.want)
		}
	}
}

// A compiled program has its constants without separators.
func TestCompiledProgram(t *testing.T) {
	for text, want := range map[string]bool{
		"open/sys/fs/scoutfs/*/ridread":            true,
		"/sys/fsscoutfsSCOUTFS_FENCED_REQ_RID":     true,
		"/sys/fs/cgroupSCOUTFS_FENCED_REQ_RID":     false,
		"/sys/fs\x00mount":                         false,
		"/sys/fs/scoutfs\x00" + string(ownProgram): false,
	} {
		program := filepath.Join(install(t, files{"a.out": "\x7fELF\x00" + text}), "a.out")
		if where := search([]string{program}, nil).where; (where != "") != want {
			t.Errorf("%q: found %q", text, where)
		}
	}
}

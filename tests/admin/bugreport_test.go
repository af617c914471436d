// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestReport plants a name and a password in the health and in the log of an archive.
func TestReport(t *testing.T) {
	t.Setenv("SCOUTFS_LOG_FILE", t.TempDir()+"/log")
	t.Setenv("TMPDIR", OpenDir(t))
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`head -c 100000 /dev/urandom >salaries; A run --once .; damage copy1 salaries
		A verify . 2>>$SCOUTFS_LOG_FILE || true; grep -q salaries $SCOUTFS_LOG_FILE
		sed -i '1i hunter2 = "hunter2"' .scoutfs-archive/policy.toml`)
	AwaitText(t, a.OutputOf("health"), `salaries`, `hunter2`)
	expect := func(script string, hasName bool, patterns ...string) {
		t.Helper()
		text, err := Command(Limit, "sh", "-ec", script, Bin)
		if err != nil || strings.Contains(text, "hunter2") || strings.Contains(text, "salaries") != hasName {
			t.Errorf("%s: %v\n%s", script, err, text)
		}
		AwaitText(t, func() string { return text }, append(patterns, `^scoutfs \d`, `MetadevPath:`+a.Meta)...)
	}
	expect(`f=$($0 report); stat -c %a $f; cat $f`, false, `\A600$`, `^critical archive_damaged`,
		`^quorum_slot_nr: 0`, `"trans_commit_\w+":[1-9]`, `mount\.\(\*serverRunner\)`, `msg="server is up"`)
	expect(`$0 report --file-names -`, true)
	expect(`setpriv --reuid 1000 --regid 1000 --clear-groups /proc/self/fd/5 report - 5<$0`, false,
		`^critical archive_damaged`, `^not available: .*permission denied`)
	t.Run("stopped", func(t *testing.T) {
		testenv.Slow(t)
		pid := a.PID()
		NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
		expect(`$0 report -`, false, `^critical daemon_unresponsive`, `^not available: no answer`, `^wchan: `)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// powerScript is the power of a host: `get power` prints it, and `set power 0` kills the daemon.
// It refuses that until the test loses the host, since a busy machine can cause other requests.
const powerScript = `#!/bin/sh
case "$*" in
*"get power") if [ -e DIR/off ]; then echo power:0; else echo power:1; fi ;;
*"set power 0")
	[ -e DIR/lost ] || exit 1
	kill -9 PID; while grep -qs '^State:.[^Z]' /proc/PID/status; do sleep 0.05; done; : >DIR/off ;;
*"set power 1") mv DIR/off DIR/was-off; rm DIR/lost ;;
esac`

// TestFenceByTable loses the leader's host, which the installed agent switches off, and the
// fence daemon switches on again.
func TestFenceByTable(t *testing.T) {
	fenceByTable(t, func(r *Rack, _ []*Volume) string {
		r.Write("fence_mock", `#!/bin/sh
case $(grep action=) in *=off) exec DIR/power set power 0 ;; *=on) exec DIR/power set power 1; esac
[ $(DIR/power get power) = power:0 ] || exec echo Status: ON
echo Status: OFF; exit 2`, 0o755)
		return "DIR/fence_mock password=hunter2"
	})
}

// newRackWithTable returns three hosts with the installed agent, and the path of its table.
func newRackWithTable(t *testing.T) (*Rack, string) {
	ShortenTimeouts(t)
	table := filepath.Join(t.TempDir(), "table")
	t.Setenv("SCOUTFS_FENCE_HOSTS", table)
	t.Setenv("SCOUTFS_SSH", "false")
	r := NewRack(t, 3, "exit 1")
	t.Setenv("SCOUTFS_FENCED_CONFIG_FILE", filepath.Join(r.Dir, "conf"))
	r.InstallAgents()
	NoError(t, "link", os.Symlink("scoutfs-fence-hosts", r.Dir+"/link"))
	NoError(t, "rename", os.Rename(r.Dir+"/link", r.Dir+"/agent"))
	return r, table
}

// fenceByTable runs the test with the agent and the options that connect returns. The other hosts
// must reach powerScript through them.
func fenceByTable(t *testing.T, connect func(r *Rack, others []*Volume) string) {
	r, table := newRackWithTable(t)
	x := Leader(t, r.Nodes)
	rest, pid := Others(r.Nodes, x), x.PID()
	AwaitText(t, rest[0].OutputOf("health"), `^warning cannot_fence .* cannot switch off .*`+AddrOf(x), `exit 1`)

	r.Write("power", strings.ReplaceAll(powerScript, "PID", fmt.Sprint(pid)), 0o755)
	power := " " + strings.ReplaceAll(connect(r, rest), "DIR", r.Dir) + " power_on=yes\r\n"
	trial := func() string {
		args := slices.Concat(rest[0].Enter, []string{Bin, "fence", "--test", "--run-dir", rest[0].Run})
		out, _ := Command(Limit, args[0], args[1:]...)
		return out
	}
	NoError(t, "table", os.WriteFile(table, []byte(AddrOf(x)+power), 0o600))
	AwaitText(t, rest[0].OutputOf("health"), `cannot switch off `+AddrOf(rest[1])+`:`)
	NoError(t, "table", os.WriteFile(table, []byte(AddrOf(x)+power+AddrOf(rest[1])+power), 0o600))
	AwaitText(t, trial, `^FAILED .* line 2: `+AddrOf(rest[1])+` has the same switch as `+AddrOf(x))
	AwaitText(t, rest[0].OutputOf("health"), `^warning cannot_fence .* switch off .*`+AddrOf(x)+`.* same switch`)
	NoError(t, "table", os.WriteFile(table, []byte(AddrOf(x)+power), 0o600))
	AwaitText(t, trial, `^ok +`+AddrOf(x)+`: .* the power is on`, `^FAILED +`+AddrOf(rest[1])+`: .* add a line`)

	Within(t, r.Nodes, FenceLimit, func() {
		x.Sh("echo kept > f; sync f")
		NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		r.Cut(x)
		r.Write("lost", "", 0o644)
		for _, v := range rest {
			v.Sh(`[ "$(head -1 f)" = kept ]; echo more >> f`)
		}
	})
	if off, _ := filepath.Glob(r.Dir + "/*off"); off == nil {
		t.Error("the others continue, although the host is on")
	}
	for _, v := range rest {
		AwaitText(t, v.OutputOf("fence", "--history"),
			` `+AddrOf(x)+` +\w{16} +[\d.]+ +quorum_block_leader +power_off +on$`)
	}
	if _, err := os.Stat(r.Dir + "/was-off"); err != nil {
		t.Errorf("the host was not switched on: %v", err)
	}
	AwaitText(t, rest[0].OutputOf("health"), `^warning quorum_at_risk .*`+AddrOf(x))
	for _, v := range rest {
		if log, err := os.ReadFile(v.Run + "/fenced.log"); err != nil || strings.Contains(string(log), "hunter2") {
			t.Errorf("the log of the fence daemon: %v\n%s", err, log)
		}
	}
	r.Join(x)
	Within(t, r.Nodes, FenceLimit, func() { x.Mount() })
}

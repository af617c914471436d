// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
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
	fenceByTable(t, func(r *rack, _ []*volume) string {
		r.write("fence_mock", `#!/bin/sh
case $(grep action=) in *=off) exec DIR/power set power 0 ;; *=on) exec DIR/power set power 1; esac
[ $(DIR/power get power) = power:0 ] || exec echo Status: ON
echo Status: OFF; exit 2`, 0o755)
		return "DIR/fence_mock password=hunter2"
	})
}

// write replaces a file in the directory of the hosts.
func (h *hosts) write(name, text string, mode os.FileMode) {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	noError(h.t, "write", os.WriteFile(path+".new", []byte(strings.ReplaceAll(text, "DIR", h.dir)), mode))
	noError(h.t, "rename", os.Rename(path+".new", path))
}

func (r *rack) installAgents() {
	for _, name := range []string{"scoutfs-fence-hosts", "scoutfs-fence-ssh", "scoutfs-ipmitool"} {
		text, err := os.ReadFile("../packaging/" + name)
		noError(r.t, "read", err)
		script := strings.NewReplacer("/usr/local/sbin/scoutfs", bin, "/usr/local/libexec/scoutfs", r.dir).
			Replace(string(text))
		noError(r.t, "install", os.WriteFile(filepath.Join(r.dir, name), []byte(script), 0o755))
	}
}

// newRackWithTable returns three hosts with the installed agent, and the path of its table.
func newRackWithTable(t *testing.T) (*rack, string) {
	shortenTimeouts(t)
	table := filepath.Join(t.TempDir(), "table")
	t.Setenv("SCOUTFS_FENCE_HOSTS", table)
	t.Setenv("SCOUTFS_SSH", "false")
	r := newRack(t, 3, "exit 1")
	t.Setenv("SCOUTFS_FENCED_CONFIG_FILE", filepath.Join(r.dir, "conf"))
	r.installAgents()
	noError(t, "link", os.Symlink("scoutfs-fence-hosts", r.dir+"/link"))
	noError(t, "rename", os.Rename(r.dir+"/link", r.dir+"/agent"))
	return r, table
}

// fenceByTable runs the test with the agent and the options that connect returns. The other hosts
// must reach powerScript through them.
func fenceByTable(t *testing.T, connect func(r *rack, others []*volume) string) {
	r, table := newRackWithTable(t)
	x := leader(t, r.nodes)
	rest, pid := others(r.nodes, x), x.pid()
	awaitText(t, rest[0].outputOf("health"), `^warning cannot_fence .* cannot switch off .*`+addrOf(x), `exit 1`)

	r.write("power", strings.ReplaceAll(powerScript, "PID", fmt.Sprint(pid)), 0o755)
	power := " " + strings.ReplaceAll(connect(r, rest), "DIR", r.dir) + " power_on=yes\r\n"
	trial := func() string {
		args := slices.Concat(rest[0].enter, []string{bin, "fence", "--test", "--run-dir", rest[0].run})
		out, _ := command(limit, args[0], args[1:]...)
		return out
	}
	noError(t, "table", os.WriteFile(table, []byte(addrOf(x)+power), 0o600))
	awaitText(t, rest[0].outputOf("health"), `cannot switch off `+addrOf(rest[1])+`:`)
	noError(t, "table", os.WriteFile(table, []byte(addrOf(x)+power+addrOf(rest[1])+power), 0o600))
	awaitText(t, trial, `^FAILED .* line 2: `+addrOf(rest[1])+` has the same switch as `+addrOf(x))
	awaitText(t, rest[0].outputOf("health"), `^warning cannot_fence .* switch off .*`+addrOf(x)+`.* same switch`)
	noError(t, "table", os.WriteFile(table, []byte(addrOf(x)+power), 0o600))
	awaitText(t, trial, `^ok +`+addrOf(x)+`: .* the power is on`, `^FAILED +`+addrOf(rest[1])+`: .* add a line`)

	within(t, r.nodes, fenceLimit, func() {
		x.sh("echo kept > f; sync f")
		noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		r.cut(x)
		r.write("lost", "", 0o644)
		for _, v := range rest {
			v.sh(`[ "$(head -1 f)" = kept ]; echo more >> f`)
		}
	})
	if off, _ := filepath.Glob(r.dir + "/*off"); off == nil {
		t.Error("the others continue, although the host is on")
	}
	for _, v := range rest {
		awaitText(t, v.outputOf("fence", "--history"),
			` `+addrOf(x)+` +\w{16} +[\d.]+ +quorum_block_leader +power_off +on$`)
	}
	if _, err := os.Stat(r.dir + "/was-off"); err != nil {
		t.Errorf("the host was not switched on: %v", err)
	}
	awaitText(t, rest[0].outputOf("health"), `^warning quorum_at_risk .*`+addrOf(x))
	for _, v := range rest {
		if log, err := os.ReadFile(v.run + "/fenced.log"); err != nil || strings.Contains(string(log), "hunter2") {
			t.Errorf("the log of the fence daemon: %v\n%s", err, log)
		}
	}
	r.join(x)
	within(t, r.nodes, fenceLimit, func() { x.mount() })
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system && ipmi

package cluster

import (
	"os"
	"strconv"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// recordingAgent notes its process and its caller for each attempt to switch a host off. The fence
// daemons also call it, to ask for the power state, and they do not exit.
const recordingAgent = `#!/bin/bash
options=$(cat)
[[ $options != *action=off ]] || echo $$ $PPID >>DIR/pids
exec /usr/sbin/fence_ipmilan <<<"$options"`

// TestFenceByIPMISparesBootedHost lets a lost host mount again while fence_ipmilan waits, on the
// leader's host and on a host to which the request was relayed.
func TestFenceByIPMISparesBootedHost(t *testing.T) {
	r, table := newRackWithTable(t)
	x := Victim(t, r.Nodes, false)
	rest := Others(r.Nodes, x)
	startControllers(r, rest)
	r.Write("power", "#!/bin/sh\ncase $* in *get*) echo power:1;; *) echo $* >>DIR/off;; esac", 0o755)
	r.Write("fence_ipmilan", recordingAgent, 0o755)
	r.Write("no-answer", "#!/bin/sh\nuntil [ -s DIR/back ]; do sleep 0.1; done; exit 1", 0o755)
	read := func(name string) string {
		b, _ := os.ReadFile(r.Dir + "/" + name)
		return string(b)
	}
	line := AddrOf(x) + " " + r.Dir + "/fence_ipmilan " + bmcOptions
	for name, text := range map[string]string{
		"a delay":       line + " delay=200",
		"a first level": line + " power_timeout=200 ipmitool_path=" + r.Dir + "/no-answer\n" + line + " level=2",
	} {
		NoError(t, "table", os.WriteFile(table, []byte(text), 0o600))
		r.Write("pids", "", 0o644)
		r.Write("back", "", 0o644)
		x.Sh("echo kept > f; sync f")
		x.Kill()
		AwaitText(t, func() string { return read("pids") }, `\A(.+\n){2}`)
		Within(t, r.Nodes, FenceLimit, func() {
			x.Mount()
			rest[0].Sh(`[ "$(cat f)" = kept ]`)
		})
		r.Write("back", "1", 0o644)
		for _, word := range strings.Fields(read("pids")) {
			pid, err := strconv.Atoi(word)
			NoError(t, "pid", err)
			WaitGone(t, pid, name)
		}
		if read("off") != "" {
			t.Fatalf("the host was switched off after %s", name)
		}
	}
}

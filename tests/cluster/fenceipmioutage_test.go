// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system && ipmi

package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestFenceByIPMIOutage cuts all cables while the management controllers stay reachable. No agent
// runs. After a second outage one cable stays cut, and the majority switches that host off.
func TestFenceByIPMIOutage(t *testing.T) {
	r, table := newRackWithTable(t)
	x := Victim(t, r.Nodes, false)
	rest := Others(r.Nodes, x)
	startControllers(r, rest)
	r.Write("power", strings.ReplaceAll(powerScript, "PID", fmt.Sprint(x.PID())), 0o755)
	r.Write("lost", "", 0o644)
	NoError(t, "table", os.WriteFile(table, []byte(AddrOf(x)+" fence_ipmilan "+bmcOptions), 0o600))
	outage := func(returning []*Volume) {
		head := Leader(t, r.Nodes)
		x.Sh("echo kept >> f; sync f")
		for _, v := range r.Nodes {
			r.Cut(v)
		}
		AwaitText(t, head.OutputOf("health"), `^warning no_majority `, `^critical fence_waiting .* until a majority`)
		AwaitText(t, head.OutputOf("quorum-status"), `^to be fenced since [1-9]\d s.*\n.* waits until a majority`)
		for _, v := range r.Nodes {
			log, err := os.ReadFile(v.Run + "/fenced.log")
			if err != nil || strings.Contains(string(log), "fencing a mount") {
				t.Errorf("the fence daemon of %s: %v\n%s", AddrOf(v), err, log)
			}
		}
		for _, v := range returning {
			r.Join(v)
		}
		Within(t, r.Nodes, FenceLimit, func() {
			for _, v := range returning {
				v.Sh(`[ "$(head -1 f)" = kept ]; echo more >> f`)
			}
		})
	}
	outage(r.Nodes)
	outage(rest)
	if _, err := os.Stat(r.Dir + "/off"); err != nil {
		t.Errorf("the others continue, although the host is on: %v", err)
	}
	r.Join(x)
	Within(t, r.Nodes, FenceLimit, func() { x.Mount() })
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system && ipmi

package tests

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestFenceByIPMIOutage cuts all cables while the management controllers stay reachable. No agent
// runs. After a second outage one cable stays cut, and the majority switches that host off.
func TestFenceByIPMIOutage(t *testing.T) {
	r, table := newRackWithTable(t)
	x := victim(t, r.nodes, false)
	rest := others(r.nodes, x)
	r.startControllers(rest)
	r.write("power", strings.ReplaceAll(powerScript, "PID", fmt.Sprint(x.pid())), 0o755)
	r.write("lost", "", 0o644)
	noError(t, "table", os.WriteFile(table, []byte(addrOf(x)+" fence_ipmilan "+bmcOptions), 0o600))
	outage := func(returning []*volume) {
		head := leader(t, r.nodes)
		x.sh("echo kept >> f; sync f")
		for _, v := range r.nodes {
			r.cut(v)
		}
		awaitText(t, head.outputOf("health"), `^warning no_majority `, `^critical fence_waiting .* until a majority`)
		awaitText(t, head.outputOf("quorum-status"), `^to be fenced since [1-9]\d s.*\n.* waits until a majority`)
		for _, v := range r.nodes {
			log, err := os.ReadFile(v.run + "/fenced.log")
			if err != nil || strings.Contains(string(log), "fencing a mount") {
				t.Errorf("the fence daemon of %s: %v\n%s", addrOf(v), err, log)
			}
		}
		for _, v := range returning {
			r.join(v)
		}
		within(t, r.nodes, fenceLimit, func() {
			for _, v := range returning {
				v.sh(`[ "$(head -1 f)" = kept ]; echo more >> f`)
			}
		})
	}
	outage(r.nodes)
	outage(rest)
	if _, err := os.Stat(r.dir + "/off"); err != nil {
		t.Errorf("the others continue, although the host is on: %v", err)
	}
	r.join(x)
	within(t, r.nodes, fenceLimit, func() { x.mount() })
}

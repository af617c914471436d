// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/base/text"
	"scoutfs/daemon/health"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/mount"
)

// awaitFenceAdvice waits until the health of a mount has a text, and returns its command.
func (c *cluster) awaitFenceAdvice(mounts []*mount.Mount, words string) string {
	c.t.Helper()
	for range 60 {
		time.Sleep(time.Second)
		for _, m := range mounts {
			_, found := health.Judge(health.Facts{Vitals: m.Vitals()})
			for _, f := range found {
				if f.Code == "fence_waiting" && strings.Contains(f.Message, words) {
					return f.Command
				}
			}
		}
	}
	c.t.Fatalf("no mount reports %q", words)
	return ""
}

// runConfirm does what a printed command does.
func (c *cluster) runConfirm(command string) {
	var rid format.Rid
	var registry string
	_, err := fmt.Sscanf(command, "scoutfs fence --confirm %x --registry-dir %s", &rid, &registry)
	c.must(err)
	c.must(proof.Confirm(registry, rid))
}

func (o *outage) expectNoWait() {
	time.Sleep(5 * time.Second)
	for _, m := range o.mounts() {
		if codes := healthCodes(m); slices.Contains(codes, "fence_waiting") {
			o.errorf("health after the advice: %v", codes)
		}
	}
}

// TestAdviceAboutFences follows the advice of fence_waiting without a fence agent.
func TestAdviceAboutFences(t *testing.T) {
	earlierLeader := func(o *outage) {
		o.awaitFenceAdvice(o.all[1:], fmt.Sprintf("at %v:4000, last used by mount %s, has not stopped",
			o.procs[0].h.addr, text.Hex16(o.all[0].Rid())))
	}
	testOutage(t, "earlier leader stops", 3, 1, func(o *outage) {
		const frozen = 20 * time.Second
		o.procs[0].h.pause(frozen)
		earlierLeader(o)
		time.Sleep(frozen)
		o.expectNoWait()
	})
	testOutage(t, "earlier leader is fenced", 3, 1, func(o *outage) {
		o.crash(0)
		earlierLeader(o)
		command := o.awaitFenceAdvice(o.all[1:], "has to be fenced")
		o.runConfirm(command)
		o.expectNoWait()
	})
	testOutage(t, "missing mount", 3, 1, func(o *outage) {
		o.crash(0)
		o.crash(3)
		o.confirm(o.all[1], o.all[0].Rid())
		command := o.awaitFenceAdvice(o.all[1:3], "has not come to the new server")
		o.runConfirm(command)
		o.expectNoWait()
	})
}

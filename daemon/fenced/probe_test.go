// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/fence/proof"
	"scoutfs/tests/rig/testenv"
)

// The daemon follows the table, and only asks.
func TestSwitchesAreProbed(t *testing.T) {
	h, _, _ := newHostsAgent(t, "")
	h.write("fence_mock", "#!/bin/sh\ntee -a DIR/input | grep password=hunter2", 0o755)
	h.serve()
	await := func(state string) {
		testenv.Await(t, state, func() bool {
			list := proof.ReadSwitches(h.dir)
			return len(list) == 1 && list[0].State == state
		})
	}
	await(proof.SwitchOn)
	h.write("table", strings.Replace(mockTable, "hunter2", "wrong", 1), 0o600)
	await(proof.SwitchFailing)
	if input := h.read("input"); strings.Count(input, "action=") != strings.Count(input, "action=status") {
		t.Errorf("the switch has got:\n%s", input)
	}
}

// Two outlets of a device with one session miss a question, and then get another password.
func TestProbesRepeat(t *testing.T) {
	table, err := read(t, "203.0.113.1 fence_a ip=203.0.113.9 plug=1\n203.0.113.2 fence_a ip=203.0.113.9 plug=2")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		var sessions, failures atomic.Int32
		p := newProber(slog.New(slog.DiscardHandler))
		p.ask = func(context.Context, powerSwitch) (powerStatus, error) {
			defer sessions.Add(-1)
			if sessions.Add(1) > 1 {
				t.Error("two sessions at once")
			}
			time.Sleep(time.Second)
			if failures.Add(-1) >= 0 {
				return powerStatus{}, syscall.EACCES
			}
			return powerStatus{}, nil
		}
		expect := func(want string, after time.Duration) {
			t.Helper()
			for end := time.Now().Add(after); time.Now().Before(end) || len(p.busy) > 0; p.wait(t.Context()) {
				p.follow(table)
				p.start(t.Context())
			}
			if list := p.switches(); list[0].State != want || list[1].State != want {
				t.Fatalf("want %s: %+v", want, list)
			}
		}
		expect(proof.SwitchOn, 3*time.Second)
		for failures.Store(1); failures.Load() > -4; {
			expect(proof.SwitchOn, time.Second)
		}
		failures.Store(1000)
		expect(proof.SwitchFailing, probeEvery+3*probeSpread)
		failures.Store(0)
		expect(proof.SwitchOn, probeAgain+probeSpread)
	})
}

// A trial does not depend on the limit of a search for which a cluster waits.
func TestTrialOnBusyHost(t *testing.T) {
	h, _, _ := newHostsAgent(t, sshUnknown)
	defer func(old time.Duration) { inspectLimit = old }(inspectLimit)
	inspectLimit = 0
	h.write(hostsAgent, "#!/bin/sh\n"+strings.Repeat(": padding\n", 10000), 0o755)
	if err := Try(t.Context(), h.dir, t.Output()); err != nil {
		t.Error(err)
	}
}

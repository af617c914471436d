// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state_test

import (
	"testing"
	"time"

	"scoutfs/archive/container"
	. "scoutfs/archive/internal/rig"
	"scoutfs/archive/internal/state"
)

// An agent of release 0.5 cannot read a policy with streams, and all agents must have the same one.
func TestStreamsWaitForOldAgents(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const home = container.Dir + "/" + state.WorkersDir + "/old"
		w.Run(RunNow)
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			`{"role":"agent","level":3,"host":"elder","seen":"`+w.Mount.Now().Format(time.RFC3339)+`"}`)
		w.SetStreams(3)
		if n := w.PolicyInForce().Streams("copy1"); n != 0 {
			t.Errorf("%d streams are in force beside an old agent", n)
		}
		w.ExpectFault("elder")
		w.Remove(home)
		if n := w.PolicyInForce().Streams("copy1"); n != 3 {
			t.Errorf("%d streams are in force", n)
		}
	})
}

func TestDownloadLimitsWaitForOldAgents(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const home = container.Dir + "/" + state.WorkersDir + "/old"
		w.Run(RunNow)
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			`{"role":"agent","level":4,"host":"elder","seen":"`+w.Mount.Now().Format(time.RFC3339)+`"}`)
		w.EditPolicy("[destinations]", "[limits]\ncopy1 = { verify_every = \"0\" }\n[destinations]")
		if w.PolicyInForce().VerifyEvery("copy1") == 0 {
			t.Error("the setting is in force beside an agent of release 0.6")
		}
		w.ExpectFault("elder")
		w.Remove(home)
		if every := w.PolicyInForce().VerifyEvery("copy1"); every != 0 {
			t.Errorf("the interval is %v", every)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/state"
)

// An agent of release 0.5 cannot read a policy with streams, and all agents must have the same one.
func TestStreamsWaitForOldAgents(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const home = container.Dir + "/" + state.WorkersDir + "/old"
		w.run(runNow)
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			`{"role":"agent","level":3,"host":"elder","seen":"`+w.Mount.Now().Format(time.RFC3339)+`"}`)
		w.setStreams(3)
		if n := w.policyInForce().Streams("copy1"); n != 0 {
			t.Errorf("%d streams are in force beside an old agent", n)
		}
		w.expectFault("elder")
		w.Remove(home)
		if n := w.policyInForce().Streams("copy1"); n != 3 {
			t.Errorf("%d streams are in force", n)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestBackupLeavesTasksToAgent(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("old", Contents("old", 4000<<10))
		w.Run(RunNow)
		w.EditPolicy(`verify_every = "180d"`, `verify_every = "6s"`)
		w.Store1.Set(simtest.Condition{Bandwidth: 40 << 10})
		const verifyTime = 100 * time.Second // for one copy at that rate
		backUp := func(name string) time.Duration {
			w.Write(name, Contents(name, 100))
			start := time.Now()
			w.Run(RunNow)
			w.ExpectState(Releasable, name)
			return time.Since(start)
		}
		agent := w.StartAgent()
		time.Sleep(15 * time.Second)
		if took := backUp("beside"); took > verifyTime/2 {
			t.Errorf("beside an agent that verifies, a backup takes %v", took)
		}
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Second)
		if took := backUp("alone"); took < verifyTime/2 {
			t.Errorf("without an agent, a backup takes only %v, and so cannot have verified", took)
		}
	})
}

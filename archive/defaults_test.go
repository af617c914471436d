// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"bytes"
	"testing"
	"time"

	"scoutfs/archive/inode"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const shortPolicy = `[destinations]
copy1 = "/store1"
copy2 = "/store2"

[[rule]]
path = "logs"
copies = [{ to = "copy1", age = "1h" }, { to = "copy2", age = "7d" }]
`

func TestFileWithoutRuleGetsCopies(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText(simtest.PolicyFile, shortPolicy)
		data := Contents("other", 5000)
		w.Write("other", data)
		w.Run(RunNow)
		for _, store := range []string{Store1, Store2} {
			restored := w.Restore(true, store)
			restored.Run(Stage("other"))
			if !bytes.Equal(restored.Read("other"), data) {
				t.Errorf("%s restores other data", store)
			}
		}
	})
}

func TestRuleWithoutCopyWithinCopiesGrowingFile(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText(simtest.PolicyFile, shortPolicy)
		w.WriteText("logs/log", "first")
		hour := 0
		// Each copy comes a day after its age.
		for _, step := range []struct{ hours, copies int }{{24, 0}, {26, 1}, {191, 1}, {194, 2}} {
			for ; hour < step.hours; hour++ {
				w.Mount.JumpClock(time.Hour)
				w.Append("logs/log", []byte("line"))
				w.Run(RunOnce)
			}
			places := map[string]bool{}
			for _, c := range w.Ls("logs/log").Copies {
				places[c.Destination] = true
			}
			if len(places) != step.copies {
				t.Fatalf("after %d hours the file has copies in %v", hour, places)
			}
		}
	})
}

// The policy has the same text after an upgrade, so no full pass finds such a file.
func TestBackupCopiesFileThatHadNoRule(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Run(RunNow)
		w.Write("f", Contents("f", 5000))
		w.SetXattr("f", inode.StateMark(inode.Unmatched), "5000")
		w.Sync()
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Changed" || c.Op == "Unstable" { // the older agent has passed it in the index
				return nil
			}
			return do()
		})
		if r, err := RunIn(p, BackUpOnly); err != nil || w.GoodCopies("f") != "copy1 copy2" {
			t.Errorf("the file has the copies %q after %+v, %v", w.GoodCopies("f"), r, err)
		}
	})
}

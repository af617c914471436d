// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"bytes"
	"testing"
	"time"

	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// appendBeforeWalks keeps a file at the end of the index whenever a process looks there.
func appendBeforeWalks(p *simtest.Process, writer *Node, name string) *simtest.Process {
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "Changed" || c.Op == "Unstable" {
			if err := writer.Try(func(u simtest.User) { u.Append(name, []byte("line\n")) }); err != nil {
				return err
			}
		}
		return do()
	})
	return p
}

func TestBackupFindsFileThatChangesDuringTheScan(t *testing.T) {
	for _, mounts := range []string{"one mount", "two mounts"} {
		t.Run(mounts, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				writer, first := w.Node, Contents("log", 1000)
				if mounts == "two mounts" {
					writer = w.Another("writer")
				}
				writer.Write("log", first)
				if err := FailureOf(RunIn(appendBeforeWalks(w.Process(), writer, "log"), RunNow)); err != nil {
					t.Fatal(err)
				}
				restored := w.Restore(false, Store1)
				restored.Run(Stage("log"))
				if !bytes.HasPrefix(restored.Read("log"), first) {
					t.Error("the restored file has other bytes")
				}
			})
		})
	}
}

func TestAgentFindsFileThatIsNeverStable(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "10s"`, `wait = "5m"`, `wait = "1s"`)
		w.Write("log", Contents("log", 1000))
		w.StartAgentIn(appendBeforeWalks(w.Process(), w.Node, "log"))
		w.Await("a copy", 2*time.Minute, func() bool { return len(w.Ls("log").Copies) > 0 })
	})
}

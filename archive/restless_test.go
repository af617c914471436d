// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"testing"
	"time"

	"scoutfs/archive/internal/simtest"
)

// appendBeforeWalks keeps a file at the end of the index whenever a process looks there.
func appendBeforeWalks(p *simtest.Process, writer *host, name string) *simtest.Process {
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
			simulate(t, func(t *testing.T, w *world) {
				writer, first := w.host, contents("log", 1000)
				if mounts == "two mounts" {
					writer = w.another("writer")
				}
				writer.Write("log", first)
				if err := failureOf(runIn(appendBeforeWalks(w.Process(), writer, "log"), runNow)); err != nil {
					t.Fatal(err)
				}
				restored := w.restore(false, store1)
				restored.run(stage("log"))
				if !bytes.HasPrefix(restored.Read("log"), first) {
					t.Error("the restored file has other bytes")
				}
			})
		})
	}
}

func TestAgentFindsFileThatIsNeverStable(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "10s"`, `wait = "5m"`, `wait = "1s"`)
		w.Write("log", contents("log", 1000))
		w.startAgentIn(appendBeforeWalks(w.Process(), w.host, "log"))
		w.await("a copy", 2*time.Minute, func() bool { return len(w.ls("log").Copies) > 0 })
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"testing"
	"time"

	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

// The copy of a file that has changed since is all that a restore has.
func TestTasksCoverCopyOfChangedFile(t *testing.T) {
	testenv.Slow(t)
	rot := func(w *World, data []byte) { w.Store1.Rot(data[500:600]) }
	remove := func(w *World, data []byte) {
		for _, key := range w.Store1.Rot(data[500:600]) {
			w.Store1.Remove(key)
		}
	}
	for name, c := range map[string]struct {
		task  string
		spoil func(*World, []byte)
	}{
		"verify finds rot": {"verify", rot}, "verify finds a loss": {"verify", remove},
		"drill finds rot": {"drill", rot}, "drill finds a loss": {"drill", remove},
		"dump finds a loss": {"dump", remove},
	} {
		for _, size := range []int64{50_000, 200_000} {
			t.Run(name, func(t *testing.T) {
				Simulate(t, func(t *testing.T, w *World) {
					w.EditPolicy(`"copy1", age = "4m"`, `"copy1", age = "10h"`, `wait = "5m"`, `wait = "1s"`)
					data := w.ArchiveAlone("f", 100_000)
					w.Truncate("f", size)
					w.Run(Task("dump"))
					if r := w.Run(Task(c.task)); c.task != "dump" && (r.Files != 2 || r.Bytes != 200_000) {
						t.Errorf("the task does not read both copies: %+v", r)
					}
					c.spoil(w, data)
					if r, err := w.Attempt(Task(c.task)); err != nil || r.Failed != 1 {
						t.Fatalf("the task gives %+v, %v", r, err)
					}

					w.StartAgent()
					w.Await("a new copy", time.Minute, func() bool { return w.GoodCopies("f") == "copy1" })
					w.Run(Task(c.task))
					w.ExpectRestored(nil, map[string][]byte{"f": w.Read("f")}, Store1)
				})
			})
		}
	}
}

func TestVerifyReadsExactAndMixedCopies(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		f := w.NewBusyFile("f", 300_000)
		w.Run(RunNow)
		exact := w.Ls("f").Copies[0]
		f.BackUpDuring(f.Transact)
		if r := w.Run(Task("verify")); r.Files != 4 {
			t.Errorf("verify gives %+v", r)
		}

		// Nothing can replace a lost exact copy while the file is busy, so it fails only once.
		w.Store1.Remove(destination.ObjectKey(exact.Object))
		w.ExpectFailure(Task("verify"), "f: ")
		w.ExpectCopies("f", "copy1 mixed, copy2 exact, copy2 mixed")
		w.Run(Task("verify"))
	})
}

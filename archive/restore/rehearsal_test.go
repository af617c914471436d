// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

func TestRehearsalReadsOnlyItsDestinations(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		good, rotten := w.ArchiveAlone("good", 100_000), w.ArchiveAlone("rotten", 100_000)
		w.Run(Task("dump"))
		w.Store2.Rot(rotten[500:600])
		h := w.Restore(false, Store2)

		watch := func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && c.Store == Store1 && strings.HasPrefix(c.Name, "objects/") {
				t.Errorf("a rehearsal reads %s from a destination that was not named", c.Name)
			}
			return do()
		}
		for _, c := range []Command{Stage("rotten"), Task("verify")} {
			if FailureOf(RunIn(h.Hooked(watch), c)) == nil {
				t.Error("a command passes over the rot")
			}
		}
		agent := h.StartAgentIn(h.Hooked(watch))
		h.ExpectData("good", good)
		ExpectErrorText(t, h.Try(func(u simtest.User) { u.Read("rotten") }), syscall.EIO.Error())

		// A running agent uses all destinations once the volume is in service.
		agent.SetHook(nil)
		h.Run(TakingOver(true))
		time.Sleep(10 * time.Second)
		h.ExpectData("rotten", rotten)
	})
}

func TestRestoreForGoodReadsAllDestinations(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAlone("f", 100_000)
		w.Run(Task("dump"))
		w.Store2.Rot(data[500:600])
		h := w.Restore(false, Store2)
		if err := FailureOf(h.TryRestore(true, Store2)); err != nil {
			t.Fatal(err)
		}
		h.Run(Stage("f"))
		h.ExpectData("f", data)
	})
}

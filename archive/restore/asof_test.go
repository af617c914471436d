// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// trialAt restores store2 into a new volume, which does not take it over.
func trialAt(h *Node, at time.Time, keys *sealed.Ring) (*Node, error) {
	restored := h.EmptyVolume("trial")
	p := restored.WithKeys(keys)
	defer p.Kill()
	return restored, FailureOf(RestoreIn(p.Ctx, p.Env, []string{Store2}, at, false))
}

func mustTrialAt(h *Node, at time.Time, keys *sealed.Ring) *Node {
	h.T.Helper()
	restored, err := trialAt(h, at, keys)
	if err != nil {
		h.T.Fatal(err)
	}
	return restored
}

// backdated runs a command with a clock that is half an hour late.
func backdated(c Command) Command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		now := a.Env.Now
		a.Env.Now = func() time.Time { return now().Add(-time.Hour / 2) }
		return c(ctx, a)
	}
}

func TestRestoreIgnoresWhatWasStoredLater(t *testing.T) {
	testenv.Slow(t)
	additions := map[string]func(*World){
		"objects": func(w *World) { w.Run(backdated(BackUpOnly)) },
		"dump":    func(w *World) { w.Run(backdated(BackUpOnly), backdated(Task("dump"))) },
		"owner":   func(w *World) { w.Store2.SetBytes(destination.OwnersPrefix+"000009.age", []byte("rubbish")) },
		"key": func(w *World) {
			w.InitSaving(Storage{RotateKey: true})
			w.Run(BackUpOnly, backdated(Task("dump")))
		},
	}
	for _, dates := range []objects.Dates{objects.ServerDates, objects.FixedDates} {
		for name, add := range additions {
			t.Run(fmt.Sprint(name, dates), func(t *testing.T) {
				SimulateSealed(t, func(t *testing.T, w *World, keys *sealed.Ring) {
					w.Store2.Set(simtest.Condition{Dates: dates})
					w.WriteText("d/changed", "good")
					w.Run(RunNow)
					w.WriteText("d/removed", "good too")
					w.Run(BackUpOnly)
					time.Sleep(time.Hour)
					at := w.Moment()
					w.WriteText("d/changed", "bad")
					w.WriteText("d/added", "bad")
					w.Remove("d/removed")
					add(w)
					choice := env.UsualDates
					if isBackdated := name != "owner"; isBackdated && dates == objects.ServerDates {
						_, err := trialAt(w.Node, at, keys)
						ExpectErrorText(t, err, "--dates=server")
						choice = env.ServerDates
					}
					restored := w.EmptyVolume("trial")
					mustRestoreBy(restored, choice, at, keys, Store2)
					restored.ExpectNames("d", "changed removed")
					restored.ExpectTexts("d/changed", "good", "d/removed", "good too")
				})
			})
		}
	}
}

// TestRestoreWithLaterCopy: where the older objects are protected, later ones supply no data.
func TestRestoreWithLaterCopy(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "text")
		w.Run(Task("dump"))
		at := w.Moment()
		w.Run(RunNow)
		w.Store2.Set(simtest.Condition{Dates: objects.ServerDates})
		mustTrialAt(w.Node, at, nil).ExpectTexts("f", "text")
		w.Store2.Set(simtest.Condition{Dates: objects.FixedDates})
		_, err := trialAt(w.Node, at, nil)
		ExpectErrorText(t, err, "no copy of its data")
	})
}

func TestRestoreFromMirror(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(simtest.Condition{Dates: objects.FixedDates})
		w.WriteText("f", "old")
		w.Run(RunNow)
		at := w.Moment()
		w.WriteText("f", "new")
		w.Run(RunNow, Task("dump"))
		for _, key := range w.Store2.Keys("") {
			b := w.Store2.Bytes(key)
			w.Store2.Remove(key)
			w.Store2.SetBytes(key, b)
		}
		mustTrialAt(w.Node, at, nil).ExpectTexts("f", "old")
	})
}

func TestRestoreBeforeDumpsOfBucket(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(simtest.Condition{Dates: objects.FixedDates})
		w.KeepDeletedFor("0")
		w.WriteText("f", "text")
		w.Run(BackUpOnly)
		at := w.Moment()
		w.Run(Task("dump"))
		mustTrialAt(w.Node, at, nil).ExpectTexts("f", "text")
		w.Run(Task("repack"))
		_, err := trialAt(w.Node, at, nil)
		ExpectErrorText(t, err, "goes back only to")
	})
}

func TestOldKeyOpensWhatItHasWritten(t *testing.T) {
	testenv.Slow(t)
	SimulateSealed(t, func(t *testing.T, w *World, old *sealed.Ring) {
		w.WriteText("d/f", "old")
		w.Run(RunNow)
		at := w.Moment()
		w.InitSaving(Storage{RotateKey: true})
		mustTrialAt(w.Node, time.Time{}, old).ExpectTexts("d/f", "old")

		w.WriteText("d/f", "new")
		w.WriteText("d/g", "new")
		w.Run(RunNow, Task("dump"))
		restored := mustTrialAt(w.Node, at, old)
		restored.StartAgent()
		time.Sleep(20 * time.Second) // its probes fail meanwhile
		restored.ExpectData("d/f", []byte("old"))
		for _, at := range []time.Time{{}, w.Moment()} {
			restored, err := trialAt(w.Node, at, old)
			ExpectErrorText(t, err, "needs key")
			restored.ExpectNames("d", "f")
			restored.ExpectTexts("d/f", "old")
		}
	})
}

func TestRestoreWithoutFilesFails(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Mkdir("d")
		w.Run(RunNow)
		mustTrialAt(w.Node, time.Time{}, nil)
		w.WriteText("d/f", "text")
		w.Run(RunNow)
		w.Remove("d/f")
		w.Run(DumpLater)
		for _, at := range []time.Time{{}, w.Moment()} {
			ExpectErrorText(t, FailureOf(w.EmptyVolume("new").RestoreAt(at, true)), "has files, but")
		}
		w.Run(Task("dump")) // the destinations still belong to this volume
	})
}

// TestTakeOverWithoutNewerKey: each way back from a lost key ends with an archive that works.
func TestTakeOverWithoutNewerKey(t *testing.T) {
	testenv.Slow(t)
	for _, way := range []string{"restore --at", "restore", "rollback", "interrupted"} {
		t.Run(way, func(t *testing.T) {
			SimulateSealed(t, func(t *testing.T, w *World, old *sealed.Ring) {
				w.Store2.Set(simtest.Condition{Dates: objects.FixedDates})
				w.WriteText("f", "old")
				w.Run(RunNow)
				mount, at := w.Snapshot(), w.Moment()
				lost := w.InitSaving(Storage{RotateKey: true}).Newest()
				w.WriteText("f", "bad")
				w.Run(RunNow, Task("dump"))
				var h *Node
				switch way {
				case "restore --at":
					h = w.EmptyVolume("new")
					p := h.WithKeys(old)
					if err := FailureOf(RestoreIn(p.Ctx, p.Env, []string{Store2}, at, true)); err != nil {
						t.Fatal(err)
					}
				case "restore":
					h, _ = trialAt(w.Node, time.Time{}, old)
				default:
					h = mount()
				}
				if way != "restore --at" {
					h.ExpectRefused("needs key", Task("dump"), TakingOver(false))
					if way == "interrupted" {
						killAfterFirstPut(h, TakingOver(true))
					}
					h.Run(TakingOver(true))
				}
				h.WriteText("g", "new")
				h.Run(RunNow, Task("repack"), Task("drill"), Task("verify"))
				h.ExpectFaults("archive_no_agent")
				mustTrialAt(h, time.Time{}, old).ExpectTexts("f", "old", "g", "new")
				mustTrialAt(h, at, old).ExpectTexts("f", "old")
				h.Remove("g")
				h.Run(Undelete("g"))

				h.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
				h.Run(Task("repack"), Task("repack"))
				for _, key := range w.Store2.Keys(destination.ObjectsPrefix) {
					if bytes.Contains(w.Store2.Bytes(key), []byte(lost)) {
						t.Errorf("%s stays", key)
					}
				}
			})
		})
	}
}

func killAfterFirstPut(h *Node, c Command) {
	p := h.Process()
	p.SetHook(func(call simtest.Call, do func() error) error {
		if call.Op == "store.Put" {
			defer p.Kill()
		}
		return do()
	})
	if _, err := RunIn(p, c); err == nil {
		h.T.Fatal("the command stores nothing")
	}
}

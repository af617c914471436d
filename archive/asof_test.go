// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
)

// trialAt restores store2 into a new volume, which does not take it over.
func (h *host) trialAt(at time.Time, keys *sealed.Ring) (*host, error) {
	restored := h.emptyVolume("trial")
	p := restored.withKeys(keys)
	defer p.Kill()
	return restored, failureOf(restoreVolume(p.Ctx, p.Env, []string{store2}, at, false))
}

func (h *host) mustTrialAt(at time.Time, keys *sealed.Ring) *host {
	h.t.Helper()
	restored, err := h.trialAt(at, keys)
	if err != nil {
		h.t.Fatal(err)
	}
	return restored
}

// backdated runs a command with a clock that is half an hour late.
func backdated(c command) command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		now := a.env.Now
		a.env.Now = func() time.Time { return now().Add(-time.Hour / 2) }
		return c(ctx, a)
	}
}

func TestRestoreIgnoresWhatWasStoredLater(t *testing.T) {
	additions := map[string]func(*world){
		"objects": func(w *world) { w.run(backdated(backUpOnly)) },
		"dump":    func(w *world) { w.run(backdated(backUpOnly), backdated(task("dump"))) },
		"owner":   func(w *world) { w.store2.SetBytes(destination.OwnersPrefix+"000009.age", []byte("rubbish")) },
		"key": func(w *world) {
			w.initSaving(Storage{RotateKey: true})
			w.run(backUpOnly, backdated(task("dump")))
		},
	}
	for _, dates := range []traits.Dates{traits.ServerDates, traits.FixedDates} {
		for name, add := range additions {
			t.Run(fmt.Sprint(name, dates), func(t *testing.T) {
				simulateSealed(t, func(t *testing.T, w *world, keys *sealed.Ring) {
					w.store2.Set(simtest.Condition{Dates: dates})
					w.writeText("d/changed", "good")
					w.run(runNow)
					w.writeText("d/removed", "good too")
					w.run(backUpOnly)
					time.Sleep(time.Hour)
					at := w.moment()
					w.writeText("d/changed", "bad")
					w.writeText("d/added", "bad")
					w.Remove("d/removed")
					add(w)
					choice := env.UsualDates
					if isBackdated := name != "owner"; isBackdated && dates == traits.ServerDates {
						_, err := w.trialAt(at, keys)
						expectErrorText(t, err, "--dates=server")
						choice = env.ServerDates
					}
					restored := w.emptyVolume("trial")
					restored.mustRestoreBy(choice, at, keys, store2)
					restored.expectNames("d", "changed removed")
					restored.expectTexts("d/changed", "good", "d/removed", "good too")
				})
			})
		}
	}
}

// TestRestoreWithLaterCopy: where the older objects are protected, later ones supply no data.
func TestRestoreWithLaterCopy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "text")
		w.run(task("dump"))
		at := w.moment()
		w.run(runNow)
		w.store2.Set(simtest.Condition{Dates: traits.ServerDates})
		w.mustTrialAt(at, nil).expectTexts("f", "text")
		w.store2.Set(simtest.Condition{Dates: traits.FixedDates})
		_, err := w.trialAt(at, nil)
		expectErrorText(t, err, "no copy of its data")
	})
}

func TestRestoreFromMirror(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(simtest.Condition{Dates: traits.FixedDates})
		w.writeText("f", "old")
		w.run(runNow)
		at := w.moment()
		w.writeText("f", "new")
		w.run(runNow, task("dump"))
		for _, key := range w.store2.Keys("") {
			b := w.store2.Bytes(key)
			w.store2.Remove(key)
			w.store2.SetBytes(key, b)
		}
		w.mustTrialAt(at, nil).expectTexts("f", "old")
	})
}

func TestRestoreBeforeDumpsOfBucket(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(simtest.Condition{Dates: traits.FixedDates})
		w.keepDeletedFor("0")
		w.writeText("f", "text")
		w.run(backUpOnly)
		at := w.moment()
		w.run(task("dump"))
		w.mustTrialAt(at, nil).expectTexts("f", "text")
		w.run(task("repack"))
		_, err := w.trialAt(at, nil)
		expectErrorText(t, err, "goes back only to")
	})
}

func TestOldKeyOpensWhatItHasWritten(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, old *sealed.Ring) {
		w.writeText("d/f", "old")
		w.run(runNow)
		at := w.moment()
		w.initSaving(Storage{RotateKey: true})
		w.mustTrialAt(time.Time{}, old).expectTexts("d/f", "old")

		w.writeText("d/f", "new")
		w.writeText("d/g", "new")
		w.run(runNow, task("dump"))
		restored := w.mustTrialAt(at, old)
		restored.startAgent()
		time.Sleep(20 * time.Second) // its probes fail meanwhile
		restored.expectData("d/f", []byte("old"))
		for _, at := range []time.Time{{}, w.moment()} {
			restored, err := w.trialAt(at, old)
			expectErrorText(t, err, "needs key")
			restored.expectNames("d", "f")
			restored.expectTexts("d/f", "old")
		}
	})
}

func TestRestoreWithoutFilesFails(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Mkdir("d")
		w.run(runNow)
		w.mustTrialAt(time.Time{}, nil)
		w.writeText("d/f", "text")
		w.run(runNow)
		w.Remove("d/f")
		w.run(dumpLater)
		for _, at := range []time.Time{{}, w.moment()} {
			expectErrorText(t, failureOf(w.emptyVolume("new").restoreAt(at, true)), "has files, but")
		}
		w.run(task("dump")) // the destinations still belong to this volume
	})
}

// TestTakeOverWithoutNewerKey: each way back from a lost key ends with an archive that works.
func TestTakeOverWithoutNewerKey(t *testing.T) {
	for _, way := range []string{"restore --at", "restore", "rollback", "interrupted"} {
		t.Run(way, func(t *testing.T) {
			simulateSealed(t, func(t *testing.T, w *world, old *sealed.Ring) {
				w.store2.Set(simtest.Condition{Dates: traits.FixedDates})
				w.writeText("f", "old")
				w.run(runNow)
				mount, at := w.snapshot(), w.moment()
				lost := w.initSaving(Storage{RotateKey: true}).Newest()
				w.writeText("f", "bad")
				w.run(runNow, task("dump"))
				var h *host
				switch way {
				case "restore --at":
					h = w.emptyVolume("new")
					p := h.withKeys(old)
					if err := failureOf(restoreVolume(p.Ctx, p.Env, []string{store2}, at, true)); err != nil {
						t.Fatal(err)
					}
				case "restore":
					h, _ = w.trialAt(time.Time{}, old)
				default:
					h = mount()
				}
				if way != "restore --at" {
					h.expectRefused("needs key", task("dump"), takingOver(false))
					if way == "interrupted" {
						h.killAfterFirstPut(takingOver(true))
					}
					h.run(takingOver(true))
				}
				h.writeText("g", "new")
				h.run(runNow, task("repack"), task("drill"), task("verify"))
				h.expectFaults("archive_no_agent")
				h.mustTrialAt(time.Time{}, old).expectTexts("f", "old", "g", "new")
				h.mustTrialAt(at, old).expectTexts("f", "old")
				h.Remove("g")
				h.run(undelete("g"))

				h.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
				h.run(task("repack"), task("repack"))
				for _, key := range w.store2.Keys(destination.ObjectsPrefix) {
					if bytes.Contains(w.store2.Bytes(key), []byte(lost)) {
						t.Errorf("%s stays", key)
					}
				}
			})
		})
	}
}

func (h *host) killAfterFirstPut(c command) {
	p := h.Process()
	p.SetHook(func(call simtest.Call, do func() error) error {
		if call.Op == "store.Put" {
			defer p.Kill()
		}
		return do()
	})
	if _, err := runIn(p, c); err == nil {
		h.t.Fatal("the command stores nothing")
	}
}

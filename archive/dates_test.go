// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/restore"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
)

// mirrorAddress is a bucket into which store2 is copied.
const mirrorAddress = "/mirror"

// mirror copies the new keys with a prefix.
func (w *world) mirror(dates traits.Dates, prefix string) {
	to := w.site.Store(mirrorAddress)
	to.Set(simtest.Condition{Dates: dates})
	time.Sleep(time.Second)
	for _, key := range w.store2.Keys(prefix) {
		if to.Bytes(key) == nil {
			to.SetBytes(key, w.store2.Bytes(key))
		}
	}
}

// mirrorInTwoPasses returns a time between the passes, which follows a change.
func (w *world) mirrorInTwoPasses(dates traits.Dates, change func(*world)) time.Time {
	w.writeText("d/f", "monday")
	w.writeText("d/same", "same")
	w.run(runNow)
	w.mirror(dates, "")
	change(w)
	at := w.moment()
	w.writeText("d/f", "garbage")
	w.run(runNow)
	w.mirror(dates, "")
	return at
}

func changeContents(w *world) {
	w.writeText("d/f", "tuesday")
	w.run(runNow)
}

func (h *host) restoreBy(dates env.Dates, at time.Time, keys *sealed.Ring, from ...string) (log string, _ error) {
	p := h.withKeys(keys)
	defer p.Kill()
	p.Env.Dates = dates
	err := failureOf(restoreVolume(p.Ctx, p.Env, from, at, false))
	return p.Log(), err
}

func (h *host) mustRestoreBy(dates env.Dates, at time.Time, keys *sealed.Ring, from ...string) (log string) {
	h.t.Helper()
	log, err := h.restoreBy(dates, at, keys, from...)
	if err != nil {
		h.t.Fatal(err)
	}
	return log
}

func (h *host) browseBy(dates env.Dates, keys *sealed.Ring) browsing {
	p := h.withKeys(keys)
	p.Env.Dates = dates
	return h.browseIn(p, false, mirrorAddress)
}

func TestTwoKindsOfDatesMustAgree(t *testing.T) {
	for name, change := range map[string]func(*world){
		"contents": changeContents,
		"deletion": func(w *world) { w.Remove("d/f"); w.run(dumpLater) },
		"name":     func(w *world) { w.Rename("d/f", "d/g"); w.run(runNow) },
		"mode":     func(w *world) { w.Chmod("d/f", 0o400); w.run(runNow) },
		"xattr":    func(w *world) { w.SetXattr("d/f", "user.color", "red"); w.run(runNow) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				at := w.mirrorInTwoPasses(traits.ServerDates, change)
				h := w.emptyVolume("new")
				_, err := h.restoreBy(env.UsualDates, at, nil, mirrorAddress)
				expectErrorText(t, err, "--dates=archive")
				expectErrorText(t, err, "--dates=server")
				h.expectNames(".", "")
				h.mustRestoreBy(env.UsualDates, at, nil, mirrorAddress, store1) // that one has the change in time

				b := w.browseBy(env.UsualDates, nil)
				b.expectText(at, "d/same", "same")
				_, lookupErr := b.Lookup(b.find(at, "d"), "f")
				_, listErr := b.List(b.find(at, "d"))
				if !errors.Is(lookupErr, restore.ErrDispute) || !errors.Is(listErr, restore.ErrDispute) {
					t.Errorf("the mount gives %v and %v", lookupErr, listErr)
				}
			})
		})
	}
}

func TestLateKeysThatChangeNothing(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		at := w.mirrorInTwoPasses(traits.ServerDates, func(w *world) { w.run(dumpLater) })
		h := w.emptyVolume("new")
		h.mustRestoreBy(env.UsualDates, at, nil, mirrorAddress)
		h.expectTexts("d/f", "monday")
		w.browseBy(env.UsualDates, nil).expectText(at, "d/f", "monday")
		times, err := w.browseBy(env.ArchiveDates, nil).Times()
		if err != nil || len(times) != 2 || times[1].After(at) {
			t.Errorf("the dumps before %v are listed as %v, %v", at, times, err)
		}
	})
}

func TestChosenDates(t *testing.T) {
	for _, c := range []struct {
		bucket        traits.Dates
		choice, other env.Dates
		want          string
	}{
		{traits.ServerDates, env.ArchiveDates, env.ServerDates, "tuesday"},
		{traits.ServerDates, env.ServerDates, env.ArchiveDates, "monday"},
		{traits.FixedDates, env.UsualDates, env.ArchiveDates, "monday"},
		{traits.FixedDates, env.ArchiveDates, env.UsualDates, "tuesday"},
	} {
		simulateSealed(t, func(t *testing.T, w *world, keys *sealed.Ring) {
			at := w.mirrorInTwoPasses(c.bucket, changeContents)
			all := w.store2.Keys(destination.ObjectsPrefix)
			tuesday, garbage := all[len(all)-2], all[len(all)-1]
			h := w.emptyVolume("new")
			h.mustRestoreBy(c.choice, at, keys, mirrorAddress)
			_, err := h.restoreBy(c.other, at, keys, mirrorAddress)
			expectErrorText(t, err, "--dates=archive: repeat that")
			restoreLog := h.mustRestoreBy(c.choice, at, keys, mirrorAddress)
			h.expectTexts("d/f", c.want)
			b := w.browseBy(c.choice, keys)
			b.expectText(at, "d/f", c.want)
			for _, log := range []string{restoreLog, b.process.Log()} {
				if strings.Contains(log, tuesday) != (c.want == "monday") || strings.Contains(log, garbage) {
					t.Errorf("%+v: the log does not say what is excluded:\n%s", c, log)
				}
			}
		})
	}
}

// The time lies in the first pass, or a later pass has deleted the dumps of the first one.
func TestOnlyDatesOfArchiveReachBack(t *testing.T) {
	for _, prefix := range []string{objects.Marker, destination.OwnersPrefix} {
		simulate(t, func(t *testing.T, w *world) {
			w.keepDeletedFor("0")
			changeContents(w)
			w.run(task("repack"))
			before := w.moment()
			w.mirror(traits.ServerDates, prefix)
			at := w.moment()
			w.mirror(traits.ServerDates, "")
			h := w.emptyVolume("new")
			_, err := h.restoreBy(env.ServerDates, before, nil, mirrorAddress)
			expectErrorText(t, err, "was filled only from")
			_, restoreErr := h.restoreBy(env.UsualDates, at, nil, mirrorAddress)
			_, mountErr := w.browseBy(env.UsualDates, nil).Root(at)
			if !errors.Is(restoreErr, restore.ErrDispute) || !errors.Is(mountErr, restore.ErrDispute) {
				t.Errorf("with %s the errors are %v and %v", prefix, restoreErr, mountErr)
			}
			h.mustRestoreBy(env.ArchiveDates, at, nil, mirrorAddress)
			h.expectTexts("d/f", "tuesday")
		})
	}
}

// A dump that cannot be read may be the difference.
func TestUnreadableRivalIsNoAgreement(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		at := w.mirrorInTwoPasses(traits.ServerDates, func(w *world) { w.Remove("d/f"); w.run(dumpLater) })
		dumps := w.store2.Keys(destination.DumpsPrefix)
		for _, key := range dumps[len(dumps)-2:] {
			p := w.emptyVolume("new").Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Open" && c.Name == key {
					return traits.ErrBusy
				}
				return do()
			})
			if failureOf(restoreVolume(p.Ctx, p.Env, []string{mirrorAddress}, at, false)) == nil {
				t.Errorf("the restore succeeds without %s", key)
			}
			p.Kill()
		}
	})
}

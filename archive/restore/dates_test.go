// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/restore"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// mirrorAddress is a bucket into which store2 is copied.
const mirrorAddress = "/mirror"

// mirror copies the new keys with a prefix.
func mirror(w *World, dates objects.Dates, prefix string) {
	to := w.Site.Store(mirrorAddress)
	to.Set(simtest.Condition{Dates: dates})
	time.Sleep(time.Second)
	for _, key := range w.Store2.Keys(prefix) {
		if to.Bytes(key) == nil {
			to.SetBytes(key, w.Store2.Bytes(key))
		}
	}
}

// mirrorInTwoPasses returns a time between the passes, which follows a change.
func mirrorInTwoPasses(w *World, dates objects.Dates, change func(*World)) time.Time {
	w.WriteText("d/f", "monday")
	w.WriteText("d/same", "same")
	w.Run(RunNow)
	mirror(w, dates, "")
	change(w)
	at := w.Moment()
	w.WriteText("d/f", "garbage")
	w.Run(RunNow)
	mirror(w, dates, "")
	return at
}

func changeContents(w *World) {
	w.WriteText("d/f", "tuesday")
	w.Run(RunNow)
}

func restoreBy(h *Node, dates env.Dates, at time.Time, keys *sealed.Ring, from ...string) (log string, _ error) {
	p := h.WithKeys(keys)
	defer p.Kill()
	p.Env.Dates = dates
	err := FailureOf(RestoreIn(p.Ctx, p.Env, from, at, false))
	return p.Log(), err
}

func mustRestoreBy(h *Node, dates env.Dates, at time.Time, keys *sealed.Ring, from ...string) (log string) {
	h.T.Helper()
	log, err := restoreBy(h, dates, at, keys, from...)
	if err != nil {
		h.T.Fatal(err)
	}
	return log
}

func browseBy(h *Node, dates env.Dates, keys *sealed.Ring) Browsing {
	p := h.WithKeys(keys)
	p.Env.Dates = dates
	return h.BrowseIn(p, false, mirrorAddress)
}

func TestTwoKindsOfDatesMustAgree(t *testing.T) {
	testenv.Slow(t)
	for name, change := range map[string]func(*World){
		"contents": changeContents,
		"deletion": func(w *World) { w.Remove("d/f"); w.Run(DumpLater) },
		"name":     func(w *World) { w.Rename("d/f", "d/g"); w.Run(RunNow) },
		"mode":     func(w *World) { w.Chmod("d/f", 0o400); w.Run(RunNow) },
		"xattr":    func(w *World) { w.SetXattr("d/f", "user.color", "red"); w.Run(RunNow) },
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				at := mirrorInTwoPasses(w, objects.ServerDates, change)
				h := w.EmptyVolume("new")
				_, err := restoreBy(h, env.UsualDates, at, nil, mirrorAddress)
				ExpectErrorText(t, err, "--dates=archive")
				ExpectErrorText(t, err, "--dates=server")
				h.ExpectNames(".", "")
				mustRestoreBy(h, env.UsualDates, at, nil, mirrorAddress, Store1) // that one has the change in time

				b := browseBy(w.Node, env.UsualDates, nil)
				b.ExpectText(at, "d/same", "same")
				_, lookupErr := b.Lookup(b.Find(at, "d"), "f")
				_, listErr := b.List(b.Find(at, "d"))
				if !errors.Is(lookupErr, restore.ErrDispute) || !errors.Is(listErr, restore.ErrDispute) {
					t.Errorf("the mount gives %v and %v", lookupErr, listErr)
				}
			})
		})
	}
}

func TestLateKeysThatChangeNothing(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		at := mirrorInTwoPasses(w, objects.ServerDates, func(w *World) { w.Run(DumpLater) })
		h := w.EmptyVolume("new")
		mustRestoreBy(h, env.UsualDates, at, nil, mirrorAddress)
		h.ExpectTexts("d/f", "monday")
		browseBy(w.Node, env.UsualDates, nil).ExpectText(at, "d/f", "monday")
		times, err := browseBy(w.Node, env.ArchiveDates, nil).Times()
		if err != nil || len(times) != 2 || times[1].After(at) {
			t.Errorf("the dumps before %v are listed as %v, %v", at, times, err)
		}
	})
}

func TestChosenDates(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		bucket        objects.Dates
		choice, other env.Dates
		want          string
	}{
		{objects.ServerDates, env.ArchiveDates, env.ServerDates, "tuesday"},
		{objects.ServerDates, env.ServerDates, env.ArchiveDates, "monday"},
		{objects.FixedDates, env.UsualDates, env.ArchiveDates, "monday"},
		{objects.FixedDates, env.ArchiveDates, env.UsualDates, "tuesday"},
	} {
		SimulateSealed(t, func(t *testing.T, w *World, keys *sealed.Ring) {
			at := mirrorInTwoPasses(w, c.bucket, changeContents)
			all := w.Store2.Keys(destination.ObjectsPrefix)
			tuesday, garbage := all[len(all)-2], all[len(all)-1]
			h := w.EmptyVolume("new")
			mustRestoreBy(h, c.choice, at, keys, mirrorAddress)
			_, err := restoreBy(h, c.other, at, keys, mirrorAddress)
			ExpectErrorText(t, err, "--dates=archive: repeat that")
			restoreLog := mustRestoreBy(h, c.choice, at, keys, mirrorAddress)
			h.ExpectTexts("d/f", c.want)
			b := browseBy(w.Node, c.choice, keys)
			b.ExpectText(at, "d/f", c.want)
			for _, log := range []string{restoreLog, b.Process.Log()} {
				if strings.Contains(log, tuesday) != (c.want == "monday") || strings.Contains(log, garbage) {
					t.Errorf("%+v: the log does not say what is excluded:\n%s", c, log)
				}
			}
		})
	}
}

// The time lies in the first pass, or a later pass has deleted the dumps of the first one.
func TestOnlyDatesOfArchiveReachBack(t *testing.T) {
	testenv.Slow(t)
	for _, prefix := range []string{objects.Marker, destination.OwnersPrefix} {
		Simulate(t, func(t *testing.T, w *World) {
			w.KeepDeletedFor("0")
			changeContents(w)
			w.Run(Task("repack"))
			before := w.Moment()
			mirror(w, objects.ServerDates, prefix)
			at := w.Moment()
			mirror(w, objects.ServerDates, "")
			h := w.EmptyVolume("new")
			_, err := restoreBy(h, env.ServerDates, before, nil, mirrorAddress)
			ExpectErrorText(t, err, "was filled only from")
			_, restoreErr := restoreBy(h, env.UsualDates, at, nil, mirrorAddress)
			_, mountErr := browseBy(w.Node, env.UsualDates, nil).Root(at)
			if !errors.Is(restoreErr, restore.ErrDispute) || !errors.Is(mountErr, restore.ErrDispute) {
				t.Errorf("with %s the errors are %v and %v", prefix, restoreErr, mountErr)
			}
			mustRestoreBy(h, env.ArchiveDates, at, nil, mirrorAddress)
			h.ExpectTexts("d/f", "tuesday")
		})
	}
}

// A dump that cannot be read may be the difference.
func TestUnreadableRivalIsNoAgreement(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		at := mirrorInTwoPasses(w, objects.ServerDates, func(w *World) { w.Remove("d/f"); w.Run(DumpLater) })
		dumps := w.Store2.Keys(destination.DumpsPrefix)
		for _, key := range dumps[len(dumps)-2:] {
			p := w.EmptyVolume("new").Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Open" && c.Name == key {
					return objects.ErrBusy
				}
				return do()
			})
			if FailureOf(RestoreIn(p.Ctx, p.Env, []string{mirrorAddress}, at, false)) == nil {
				t.Errorf("the restore succeeds without %s", key)
			}
			p.Kill()
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// TestTapeRate takes the time from the start of an agent until all data is on tape, with the load
// of the cartridge and the first filling of the spool.
func TestTapeRate(t *testing.T) {
	testenv.Slow(t)
	const size = 8 << 30 / TapeScale
	type load struct{ drives, files, fileSize int }
	loads := []load{{1, 64 * 8, size / 8}}
	if *Campaign {
		loads = append(loads, load{1, 4, 16 * size}, load{2, 128, size})
	}
	for _, c := range loads {
		SimulateTape(t, c.drives, []string{"one"}, func(w *TapeWorld) {
			w.EditPolicy(`size = "256M"`, `size = "1M"`, `# segment_size = "16G"`, `segment_size = "32M"`)
			w.Run(RunNow)
			data := make([]byte, c.fileSize)
			for i := range c.files {
				w.Write(fmt.Sprint("file", i), data)
			}
			time.Sleep(5 * time.Minute) // the age of a copy
			start, total := time.Now(), int64(c.files*c.fileSize)
			w.StartAgent()
			for i := range c.files { // this queues the files again while they are copied
				time.Sleep(time.Second)
				w.Touch(fmt.Sprint("file", i), start.Add(-time.Hour))
			}
			w.Await("the copies", 2*time.Hour, func() bool { return w.Server.Status().BytesWritten >= total })
			share := float64(total) / time.Since(start).Seconds() / w.Rate
			t.Logf("%+v: %.3f of the rate of the drives", c, share)
			time.Sleep(5 * time.Minute)
			if written := w.Server.Status().BytesWritten; share < 0.8 || written > total+size/2 {
				t.Errorf("%d bytes were written for %d, at %.3f of the rate", written, total, share)
			}
		})
	}
}

// TestTapeLoads writes a file each five minutes with the default settings, in a campaign for a day.
func TestTapeLoads(t *testing.T) {
	testenv.Slow(t)
	SimulateTape(t, 1, []string{"one", "two"}, func(w *TapeWorld) {
		before := w.Loads()
		w.StartCalmAgent()
		hours := 6
		if *Campaign {
			hours = 24
		}
		for i := range hours * 12 {
			w.Write(fmt.Sprint("file", i), Contents("file", 100))
			time.Sleep(5 * time.Minute)
			if i >= 54 {
				w.ExpectState(Releasable, fmt.Sprint("file", i-54))
			}
		}
		loads := w.Loads() - before
		t.Logf("%d loads", loads)
		if loads > hours {
			t.Errorf("that is too many for %d hours", hours)
		}
	})
}

func TestTapeWaitEndsForCopyWithin(t *testing.T) {
	testenv.Slow(t)
	SimulateTape(t, 1, []string{"one"}, func(w *TapeWorld) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "15m"`)
		w.Run(RunNow)
		w.Write("a", Contents("a", 100))
		w.StartCalmAgent()
		time.Sleep(14 * time.Minute)
		w.ExpectState(Pending, "a")
		time.Sleep(9 * time.Minute)
		w.ExpectState(Releasable, "a")
	})
}

func TestTapeWaitEndsOnFullVolume(t *testing.T) {
	testenv.Slow(t)
	SimulateTape(t, 1, []string{"one"}, func(w *TapeWorld) {
		w.Run(RunNow)
		w.Write("a", Contents("a", 100_000))
		w.StartCalmAgent()
		time.Sleep(20 * time.Minute)
		w.ExpectState(Pending, "a")
		w.EditPolicy("high = 85", "high = 0.00002", "low = 80", "low = 0.00001")
		time.Sleep(20 * time.Minute)
		w.ExpectState(Released, "a")
	})
}

// TestTapeRecallWithDirtyDrive has both copies of a file in a library whose only drive is dirty.
func TestTapeRecallWithDirtyDrive(t *testing.T) {
	testenv.Slow(t)
	SimulateTape(t, 1, []string{"one", "two"}, func(w *TapeWorld) {
		w.Write("a", Contents("a", 100))
		w.Run(RunNow)
		if err := w.Server.Verify(w.T.Context(), simtape.Barcode(0)); err != nil {
			w.T.Fatal(err)
		}
		w.Run(Release("a"))
		w.Library.With(func() { w.Library.Drives[0].IsDirty = true })
		w.StartCalmAgent()
		read := w.Within(time.Hour).Go(func(u simtest.User) { u.Read("a") })
		time.Sleep(15 * time.Minute)
		w.ExpectState(Released, "a")
		w.Library.With(func() { w.Library.Drives[0].IsDirty = false })
		w.Await("the object", 20*time.Minute, func() bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(w.Site.Real)), func(s objects.Store) bool {
				text, _ := s.(*TapeStore).Call(w.T.Context(), nil, "list", "objects/")
				return strings.Contains(text, "ready")
			})
		})
		arrived := time.Now()
		if err := <-read; err != nil || time.Since(arrived) > time.Second {
			w.T.Errorf("the read has ended %v after the object's arrival, with %v", time.Since(arrived), err)
		}
		w.ExpectData("a", Contents("a", 100))
	})
}

// The backup that learns of a failed read-back must not end with the source as the only copy.
func TestBackupReplacesImportThatTapeHasLost(t *testing.T) {
	testenv.Slow(t)
	SimulateTape(t, 1, []string{"one"}, func(w *TapeWorld) {
		nas, pool := w.FillNAS(100, "a"), w.Site.Real["exec:one"]
		w.Run(Importing(ImportOptions{}, nil))
		w.Run(RunNow)
		w.ExpectState(Pending, "old/a")
		for o, err := range pool.List(w.T.Context(), "objects/", objects.Options{}) {
			if err == nil {
				err = pool.Delete(w.T.Context(), o.Key, objects.Options{})
			}
			if err != nil {
				w.T.Fatal(err)
			}
		}
		w.Run(BackUpOnly)
		nas.Set(simtest.Condition{Down: true})
		w.StartCalmAgent()
		if !bytes.Equal(w.Within(10*time.Minute).Read("old/a"), Contents("a", 100)) {
			w.T.Error("the file has other data than its source had")
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/objects"
	"scoutfs/internal/test/simtape"
	"scoutfs/internal/test/testenv"
)

func (w *tapeWorld) loads() (n int) {
	w.library.With(func() { n = w.library.Loads })
	return n
}

// startCalmAgent starts an agent that looks for changed files only each 15 s. Each look commits,
// which takes most of the processor's time in a long test.
func (w *tapeWorld) startCalmAgent() {
	p := w.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "StableSeq" {
			_ = env.Sleep(p.Ctx, 15*time.Second)
		}
		return do()
	})
	w.startAgentIn(p)
}

// TestTapeRate takes the time from the start of an agent until all data is on tape, with the load
// of the cartridge and the first filling of the spool.
func TestTapeRate(t *testing.T) {
	testenv.Slow(t)
	const size = 8 << 30 / tapeScale
	type load struct{ drives, files, fileSize int }
	loads := []load{{1, 64 * 8, size / 8}}
	if *simCampaign {
		loads = append(loads, load{1, 4, 16 * size}, load{2, 128, size})
	}
	for _, c := range loads {
		simulateTape(t, c.drives, []string{"one"}, func(w *tapeWorld) {
			w.EditPolicy(`size = "256M"`, `size = "1M"`, `# segment_size = "16G"`, `segment_size = "32M"`)
			w.run(runNow)
			data := make([]byte, c.fileSize)
			for i := range c.files {
				w.Write(fmt.Sprint("file", i), data)
			}
			time.Sleep(5 * time.Minute) // the age of a copy
			start, total := time.Now(), int64(c.files*c.fileSize)
			w.startAgent()
			for i := range c.files { // this queues the files again while they are copied
				time.Sleep(time.Second)
				w.Touch(fmt.Sprint("file", i), start.Add(-time.Hour))
			}
			w.await("the copies", 2*time.Hour, func() bool { return w.server.Status().BytesWritten >= total })
			share := float64(total) / time.Since(start).Seconds() / w.rate
			t.Logf("%+v: %.3f of the rate of the drives", c, share)
			time.Sleep(5 * time.Minute)
			if written := w.server.Status().BytesWritten; share < 0.8 || written > total+size/2 {
				t.Errorf("%d bytes were written for %d, at %.3f of the rate", written, total, share)
			}
		})
	}
}

// TestTapeLoads writes a file each five minutes with the default settings, in a campaign for a day.
func TestTapeLoads(t *testing.T) {
	testenv.Slow(t)
	simulateTape(t, 1, []string{"one", "two"}, func(w *tapeWorld) {
		before := w.loads()
		w.startCalmAgent()
		hours := 6
		if *simCampaign {
			hours = 24
		}
		for i := range hours * 12 {
			w.Write(fmt.Sprint("file", i), contents("file", 100))
			time.Sleep(5 * time.Minute)
			if i >= 54 {
				w.expectState(Releasable, fmt.Sprint("file", i-54))
			}
		}
		loads := w.loads() - before
		t.Logf("%d loads", loads)
		if loads > hours {
			t.Errorf("that is too many for %d hours", hours)
		}
	})
}

func TestTapeWaitEndsForCopyWithin(t *testing.T) {
	testenv.Slow(t)
	simulateTape(t, 1, []string{"one"}, func(w *tapeWorld) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "15m"`)
		w.run(runNow)
		w.Write("a", contents("a", 100))
		w.startCalmAgent()
		time.Sleep(14 * time.Minute)
		w.expectState(Pending, "a")
		time.Sleep(9 * time.Minute)
		w.expectState(Releasable, "a")
	})
}

func TestTapeWaitEndsOnFullVolume(t *testing.T) {
	testenv.Slow(t)
	simulateTape(t, 1, []string{"one"}, func(w *tapeWorld) {
		w.run(runNow)
		w.Write("a", contents("a", 100_000))
		w.startCalmAgent()
		time.Sleep(20 * time.Minute)
		w.expectState(Pending, "a")
		w.EditPolicy("high = 85", "high = 0.00002", "low = 80", "low = 0.00001")
		time.Sleep(20 * time.Minute)
		w.expectState(Released, "a")
	})
}

// TestTapeRecallWithDirtyDrive has both copies of a file in a library whose only drive is dirty.
func TestTapeRecallWithDirtyDrive(t *testing.T) {
	simulateTape(t, 1, []string{"one", "two"}, func(w *tapeWorld) {
		w.Write("a", contents("a", 100))
		w.run(runNow)
		if err := w.server.Verify(w.t.Context(), simtape.Barcode(0)); err != nil {
			w.t.Fatal(err)
		}
		w.run(release("a"))
		w.library.With(func() { w.library.Drives[0].IsDirty = true })
		w.startCalmAgent()
		read := w.Within(time.Hour).Go(func(u simtest.User) { u.Read("a") })
		time.Sleep(15 * time.Minute)
		w.expectState(Released, "a")
		w.library.With(func() { w.library.Drives[0].IsDirty = false })
		w.await("the object", 20*time.Minute, func() bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(w.site.Real)), func(s objects.Store) bool {
				text, _ := s.(*tapeStore).call(w.t.Context(), nil, "list", "objects/")
				return strings.Contains(text, "ready")
			})
		})
		arrived := time.Now()
		if err := <-read; err != nil || time.Since(arrived) > time.Second {
			w.t.Errorf("the read has ended %v after the object's arrival, with %v", time.Since(arrived), err)
		}
		w.expectData("a", contents("a", 100))
	})
}

// The backup that learns of a failed read-back must not end with the source as the only copy.
func TestBackupReplacesImportThatTapeHasLost(t *testing.T) {
	simulateTape(t, 1, []string{"one"}, func(w *tapeWorld) {
		nas, pool := w.fillNAS(100, "a"), w.site.Real["exec:one"]
		w.run(importing(ImportOptions{}, nil))
		w.run(runNow)
		w.expectState(Pending, "old/a")
		for o, err := range pool.List(w.t.Context(), "objects/") {
			if err == nil {
				err = pool.Delete(w.t.Context(), o.Key)
			}
			if err != nil {
				w.t.Fatal(err)
			}
		}
		w.run(backUpOnly)
		nas.Set(simtest.Condition{Down: true})
		w.startCalmAgent()
		if !bytes.Equal(w.Within(10*time.Minute).Read("old/a"), contents("a", 100)) {
			w.t.Error("the file has other data than its source had")
		}
	})
}

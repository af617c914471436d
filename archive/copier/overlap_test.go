// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// Three rounds write six waves of four objects. Only the first wave has nothing to read beside it.
func TestUploadsGoOnBetweenRounds(t *testing.T) {
	const files = 24
	for _, isAgent := range []bool{false, true} {
		WithBucket(t, func(t *testing.T, w *World) {
			w.Site.PieceSize = 0
			w.EditPolicy(`size = "256M"`, `size = "8K"`, `wait = "5m"`, `wait = "0"`)
			for i := range files {
				w.Write(fmt.Sprint("f", i), nil)
			}
			w.Run(RunNow) // the next run writes no object for the directory
			for i := range files {
				w.Append(fmt.Sprint("f", i), Contents(fmt.Sprint(i), 2*Piece))
			}
			w.Sync()
			m := w.Mover(2)
			m.Gets.Duration = m.Puts.Duration * 3 / 10 // each object takes three requests in a row
			if isAgent {
				w.StartAgentIn(m.Process)
				w.Await("the copies", time.Minute, func() bool { return w.GoodCopies(fmt.Sprint("f", files-1)) != "" })
				time.Sleep(2 * m.Puts.Duration)
			} else {
				m.Run(t, BackUpOnly)
			}
			m.Puts.Expect(t, "the copies", Waves{Calls: files, Waits: 6, Widest: 4})
			if n := m.PutsBesideGets.Load(); n != files-4 {
				t.Errorf("agent %v: %d objects are written while others are read back", isAgent, n)
			}
		})
	}
}

func TestTrustedUploadMustBeReadable(t *testing.T) {
	for _, prefix := range Cases([]string{destination.ObjectsPrefix, container.SegmentPrefix}) {
		for _, hasWarmIndexes := range []bool{false, true} {
			WithBucket(t, func(t *testing.T, w *World) {
				w.Store1.Set(simtest.Condition{
					Traits: objects.Traits{HasRanges: true, TrustsUploads: true, WarmIndexes: hasWarmIndexes},
				})
				w.CutFile(2)
				p := w.Hooked(func(c simtest.Call, do func() error) error {
					if c.Op == "store.Open" && strings.HasPrefix(c.Name, prefix) {
						return syscall.ENOENT
					}
					return do()
				})
				if FailureOf(RunIn(p, BackUpOnly)) == nil || w.GoodCopies("f") != "" {
					t.Fatalf("a copy counts although %s cannot be read", prefix)
				}
				w.Run(RunNow, Release("f"))
			})
		}
	}
}

func TestTrustedColdUploadIsNotFetched(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		w.Store1.Set(simtest.Condition{Cold: time.Hour, Traits: objects.Traits{HasRanges: true, TrustsUploads: true}})
		w.CutFile(2)
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Warm" {
				t.Errorf("%s is fetched", c.Name)
			}
			return do()
		})
		if err := FailureOf(RunIn(p, BackUpOnly)); err != nil {
			t.Fatal(err)
		}
		if w.GoodCopies("f") != "copy1" {
			t.Error("the copy does not count")
		}
	})
}

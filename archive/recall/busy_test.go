// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"scoutfs/bench/shaper"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// besideRefusingBucket gives a test a bucket that refuses reads while it takes a long upload, and
// the released file "f", which also has a copy in a directory. Files below "alone" have none there.
func besideRefusingBucket(t *testing.T, test func(t *testing.T, w *World, data []byte)) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.Set(Bucket)
		w.Site.PieceSize = Piece
		w.AddRule("path = 'alone'\ncopies = [{ to = 'copy1' }]")
		data := w.ArchiveAlone("f", 3*Piece)
		for i := range 8 {
			w.ArchiveAlone(fmt.Sprint("alone/", i), 100)
		}
		w.Run(RunNow, DumpLater, Release("."))
		w.CopyAtOnce()
		w.StartAgent()
		time.Sleep(time.Minute)
		slow := simtest.Condition{Traits: Bucket.Traits, Limits: shaper.Limits{Link: Piece}}
		w.Store1.Set(slow)
		w.Write("upload", Contents("upload", 200*Piece))
		w.Await("the upload", 5*time.Minute, func() bool { return w.Store1.Counts().Bytes[shaper.Up] > 2*Piece })
		slow.BusyReads = true
		w.Store1.Set(slow)
		test(t, w, data)
		w.Store1.Set(Bucket)
	})
}

func expectPrompt(t *testing.T, read func()) {
	t.Helper()
	began := time.Now()
	read()
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("the data has come after %v", took)
	}
}

func TestReaderLeavesRefusingBucket(t *testing.T) {
	testenv.Slow(t)
	for _, others := range []int{0, 8} { // as many as the bucket has slots
		besideRefusingBucket(t, func(t *testing.T, w *World, data []byte) {
			var waiting []<-chan error
			for i := range others {
				waiting = append(waiting, w.Go(func(u simtest.User) { u.Read(fmt.Sprint("alone/", i)) }))
			}
			time.Sleep(time.Second)
			expectPrompt(t, func() {
				if !bytes.Equal(w.Read("f"), data) {
					t.Error("the reader gets other bytes")
				}
			})
			time.Sleep(time.Minute)
			w.Store1.Set(Bucket)
			for _, done := range waiting {
				if err := <-done; err != nil {
					t.Errorf("a reader without another copy gets %v", err)
				}
			}
		})
	}
}

func TestStageLeavesRefusingBucket(t *testing.T) {
	testenv.Slow(t)
	besideRefusingBucket(t, func(t *testing.T, w *World, data []byte) {
		expectPrompt(t, func() { w.Run(Stage("f")) })
		w.ExpectData("f", data)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past_test

import (
	"fmt"
	"testing"
	"time"

	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

func TestCostsOfDirectoryInManyObjects(t *testing.T) {
	testenv.Slow(t)
	const days, stations, size = 14, 15, 8 << 10
	Simulate(t, func(t *testing.T, w *World) {
		for day := range days {
			for station := range stations {
				name := fmt.Sprintf("sensors/%02d-%02d", station, day)
				w.Write(name, Contents(name, size))
			}
			w.Write(fmt.Sprint("video/", day), Contents("video", 512<<10))
			w.Run(BackUpOnly)
		}
		w.Run(DumpLater)
		b := browse(w.Node, nil, false, Store1)
		b.Expect(b.Find(time.Time{}, "video/0"), Contents("video", 512<<10), nil) // this opens the store
		files, err := b.List(b.Find(time.Time{}, "sensors"))
		if err != nil || len(files) != days*stations {
			t.Fatalf("%d files: %v", len(files), err)
		}
		requests := b.Cost.Requests
		served := w.Store1.Served()
		for _, f := range files {
			again := b.Find(time.Time{}, f.Path()).Replacing(f) // as when the kernel's entry has expired
			b.Expect(again, Contents(f.Path(), size), nil)
		}
		got := [2]int64{int64(b.Cost.Requests - requests), w.Store1.Served() - served}
		if want := [2]int64{days, 2_029_056}; got != want {
			t.Errorf("%d bytes take %v requests and bytes, want %v", len(files)*size, got, want)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"testing"
	"time"
)

func TestCostsOfDirectoryInManyObjects(t *testing.T) {
	const days, stations, size = 14, 15, 8 << 10
	simulate(t, func(t *testing.T, w *world) {
		for day := range days {
			for station := range stations {
				name := fmt.Sprintf("sensors/%02d-%02d", station, day)
				w.Write(name, contents(name, size))
			}
			w.Write(fmt.Sprint("video/", day), contents("video", 512<<10))
			w.run(backUpOnly)
		}
		w.run(dumpLater)
		b := w.browse(nil, false, store1)
		b.expect(b.find(time.Time{}, "video/0"), contents("video", 512<<10), nil) // this opens the store
		files, err := b.List(b.find(time.Time{}, "sensors"))
		if err != nil || len(files) != days*stations {
			t.Fatalf("%d files: %v", len(files), err)
		}
		requests := b.cost.requests
		served := w.store1.Served()
		for _, f := range files {
			again := b.find(time.Time{}, f.Path()).Replacing(f) // as when the kernel's entry has expired
			b.expect(again, contents(f.Path(), size), nil)
		}
		got := [2]int64{int64(b.cost.requests - requests), w.store1.Served() - served}
		if want := [2]int64{days, 2_029_056}; got != want {
			t.Errorf("%d bytes take %v requests and bytes, want %v", len(files)*size, got, want)
		}
	})
}

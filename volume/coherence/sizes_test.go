// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"

	"scoutfs/format"
)

// busyFiles is how many files change at the same time.
const busyFiles = 5000

// TestResizesOfManyFiles: each file is guarded against the replies that overtake its last resize.
func TestResizesOfManyFiles(t *testing.T) {
	for _, c := range []struct {
		name           string
		writer, reader Request
		from           uint64 // the size before it becomes 100
		drops, shrinks int
	}{
		{"appended by another thread", Request{Thread: 1}, Request{Thread: 2}, 50, busyFiles, 0},
		{"appended by the same thread", Request{Thread: 1}, Request{Thread: 1}, 50, 0, 0},
		{"appended in another PID namespace", Request{}, Request{}, 50, busyFiles, 0},
		{"appended through the pages", Request{Thread: 1, Buffered: true}, Request{Thread: 2}, 50, 0, 0},
		{"cut by another thread", Request{Thread: 1}, Request{Thread: 2}, 150, 0, busyFiles},
		{"cut by the same thread", Request{Thread: 1}, Request{Thread: 1}, 150, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, k := new(Rules), new(callLog)
				r.Init(Options{Kernel: k, Tasks: Goroutines{}})
				writer, reader := Call{Request: c.writer, Rules: r}, Call{Request: c.reader, Rules: r, Operation: k}
				for i := range format.Ino(busyFiles) {
					r.Refs.Add(theFile+i, 1, false)
					if err := writer.OpenForWriting(theFile+i, true); err != nil {
						t.Fatal(err)
					}
					writer.Resizing(theFile+i, c.from, 100)
				}
				for i := range format.Ino(busyFiles) {
					reader.GuardEntry(nil, theFile+i, 100, true)
					reader.ConfirmEnd(nil, theFile+i)
				}
				if k.drops != c.drops || k.corrections != c.shrinks {
					t.Errorf("%d drops and %d shrinks, want %d and %d", k.drops, k.corrections, c.drops, c.shrinks)
				}
			})
		})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"

	"scoutfs/format"
)

// shrinkLog also counts the attempts to lower a size.
type shrinkLog struct {
	dropLog
	shrinks int
}

func (k *shrinkLog) Shrink(format.Ino, int32, func() uint64, func()) bool {
	k.shrinks++
	return true
}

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
				r, k := new(Rules), new(shrinkLog)
				r.Init(Options{Kernel: k, Tasks: Goroutines{}})
				writer, reader := Call{Request: c.writer, Rules: r}, Call{Request: c.reader, Rules: r}
				for i := range format.Ino(busyFiles) {
					r.Refs.Add(theFile+i, 1, false)
					if err := writer.OpenForWriting(theFile+i, true); err != nil {
						t.Fatal(err)
					}
					writer.Resizing(theFile+i, c.from, 100)
				}
				for i := range format.Ino(busyFiles) {
					reader.GuardEntry(theFile+i, Inode{Size: 100, Regular: true})
					reader.ConfirmEnd(nil, theFile+i)
				}
				if len(k.drops) != c.drops || k.shrinks != c.shrinks {
					t.Errorf("%d drops and %d shrinks, want %d and %d", len(k.drops), k.shrinks, c.drops, c.shrinks)
				}
			})
		})
	}
}

// oldConn is a kernel whose readers keep dropped pages.
type oldConn struct{ Conn }

func (oldConn) KeepsDropped() bool { return true }

// TestManyLogs: what the cache knows of one log does not displace what it knows of another.
func TestManyLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Cache
		k.Init(oldConn{}, nil, Goroutines{})
		for i := range format.Ino(busyFiles) {
			k.BeginWrite(new(Transfer), Write{Ino: theFile + i, N: 1, Bypass: true, Append: true})
			k.markOverlong(theFile + i)
		}
		for i := range format.Ino(2 * busyFiles) {
			long, cached := k.isOverlong(theFile+i), k.MayKeepAttributes(theFile+i)
			if isLog := i < busyFiles; long != isLog || cached == isLog {
				t.Fatalf("file %d: overlong is %v, and caching of attributes is %v", i, long, cached)
			}
		}
	})
}

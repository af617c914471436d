// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

const appendPart = 1 << 20

// appendedFile is a file to which one mount appends, and that mount's kernel.
type appendedFile struct {
	newKernel
	File
	Goroutines
	cache       Cache
	hidden      bool          // the daemon cannot see the kernel's size
	takes       time.Duration // for each part
	failsAt     int64         // the offset of a part that fails
	size, known atomic.Int64
	looks       atomic.Int32 // at the kernel's size
	waits       atomic.Int32

	mu      sync.Mutex
	written []int64 // the offsets of the WRITEs
}

func (*appendedFile) IsAttached() bool                         { return false }
func (*appendedFile) InvalInode(format.Ino, int64, int64) bool { return true }
func (*appendedFile) Grow(format.Ino, uint64)                  {}
func (*appendedFile) Notify(*Limit, func(), func() bool)       {}
func (*appendedFile) StatLocked(passed func())                 { passed() }
func (*appendedFile) Hold()                                    {}
func (*appendedFile) Close()                                   {}
func (f *appendedFile) Cached() (Inode, error)                 { return Inode{Size: uint64(f.known.Load())}, nil }

func (f *appendedFile) Open(format.Ino, int32) (File, bool) {
	f.looks.Add(1)
	return f, !f.hidden
}

func (f *appendedFile) Wait(limit time.Duration, a, b <-chan struct{}) {
	f.waits.Add(1)
	f.Goroutines.Wait(limit, a, b)
}

// newAppendedFile returns a file that has two parts from an append.
func newAppendedFile() *appendedFile {
	f := &appendedFile{failsAt: -1}
	f.cache.Init(f, f)
	f.cache.OpenWriter(theFile, true)
	f.append(0, 0)
	return f
}

// append is one call, whose parts arrive after the given times.
func (f *appendedFile) append(delays ...time.Duration) {
	first := f.known.Load()
	f.written = nil
	var wg sync.WaitGroup
	for i, delay := range delays {
		wg.Go(func() {
			time.Sleep(delay)
			f.serve(first + int64(i)*appendPart)
		})
	}
	wg.Wait()
	f.known.Store(max(f.size.Load(), first+int64(len(f.written))*appendPart))
}

func (f *appendedFile) serve(off int64) {
	w := Write{Ino: theFile, Off: off, N: appendPart, Bypass: true, Append: true, Direct: true}
	size := func() (uint64, error) { return uint64(f.size.Load()), nil }
	f.cache.Write(new(Transfer), w, nil, size, func(bool) Stored {
		time.Sleep(f.takes)
		if off == f.failsAt {
			return Stored{}
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.written = append(f.written, off)
		return Stored{N: appendPart, Size: uint64(f.size.Add(appendPart))}
	})
}

func (f *appendedFile) resizeElsewhere(parts int64) *appendedFile {
	f.cache.InvalidateInode(theFile, false)
	f.size.Store(parts * appendPart)
	return f
}

func (f *appendedFile) stat() {
	f.cache.NoteSize(theFile, uint64(f.size.Load()))
	f.known.Store(f.size.Load())
}

// beforeAppend is what can happen between two appends, and how often the second one then opens
// the file: to look at the kernel's size, and after landing early to have that size asked for.
var beforeAppend = []struct {
	name  string
	event func(*appendedFile)
	looks int32
}{
	{"nothing", func(*appendedFile) {}, 0},
	{"stat", (*appendedFile).stat, 0},
	{"cut here", func(f *appendedFile) {
		f.size.Store(appendPart)
		f.cache.Truncated(theFile, appendPart)
		f.stat()
	}, 0},
	{"cut elsewhere", func(f *appendedFile) { f.resizeElsewhere(1) }, 1},
	{"cut elsewhere and seen", func(f *appendedFile) { f.resizeElsewhere(1).stat() }, 1},
	{"cut elsewhere, and a stat ignored", func(f *appendedFile) { f.resizeElsewhere(0).cache.NoteSize(theFile, 0) }, 2},
	{"cut elsewhere, and seen after an append", func(f *appendedFile) {
		f.resizeElsewhere(1).append(0)
		f.stat()
	}, 1},
	{"cut elsewhere, and other logs written", func(f *appendedFile) {
		f.resizeElsewhere(1)
		for i := range format.Ino(busyFiles) {
			var t Transfer
			f.cache.OpenWriter(theFile+1+i, true)
			f.cache.BeginWrite(&t, Write{Ino: theFile + 1 + i, N: 1, Bypass: true, Append: true})
			f.cache.written(&t, 1, 1)
			t.End()
		}
	}, 1},
	{"extended elsewhere", func(f *appendedFile) { f.resizeElsewhere(3) }, 0},
	{"much extended elsewhere", func(f *appendedFile) { f.resizeElsewhere(9) }, 0},
	{"extended elsewhere and seen", func(f *appendedFile) { f.resizeElsewhere(3).stat() }, 1},
}

// TestOrderOfAppend: three parts are written in order, in whichever order they arrive.
func TestOrderOfAppend(t *testing.T) {
	arrivals := [][3]time.Duration{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	gaps := map[bool]time.Duration{false: doubtfulPartWait.Duration / 4, true: firstPartWait.Duration / 3}
	for _, c := range beforeAppend {
		for hidden, gap := range gaps {
			for _, at := range arrivals {
				synctest.Test(t, func(t *testing.T) {
					f := newAppendedFile()
					f.hidden = hidden
					c.event(f)
					f.append(at[0]*gap, at[1]*gap, at[2]*gap)
					if !slices.IsSorted(f.written) {
						t.Errorf("%s, arrivals %d, hidden size %t: wrote %d", c.name, at, hidden, f.written)
					}
				})
			}
		}
	}
}

// TestCostOfAppendOrder: an append of one part does not wait.
func TestCostOfAppendOrder(t *testing.T) {
	for _, c := range beforeAppend {
		synctest.Test(t, func(t *testing.T) {
			f := newAppendedFile()
			c.event(f)
			f.looks.Store(0)
			began := time.Now()
			f.append(0)
			if took, looks := time.Since(began), f.looks.Load(); took != 0 || looks != c.looks {
				t.Errorf("%s: waited %v and looked %d times, want %d", c.name, took, looks, c.looks)
			}
		})
	}
}

// TestFailedPartOfAppend: the parts behind it are not written, but those of the next call are.
func TestFailedPartOfAppend(t *testing.T) {
	for _, takes := range []time.Duration{0, time.Second} { // so they arrive after the failure, or before
		for good := range 3 {
			synctest.Test(t, func(t *testing.T) {
				f := newAppendedFile()
				f.takes, f.failsAt = takes, f.size.Load()+int64(good)*appendPart
				f.append(0, 1, 2, 3)
				if len(f.written) != good {
					t.Errorf("the part at %d failed after %v: wrote %d", f.failsAt, takes, f.written)
				}
				f.failsAt = -1
				f.append(4, 3, 2, 1, 0)
				if len(f.written) != 5 || !slices.IsSorted(f.written) {
					t.Errorf("the next call wrote %d", f.written)
				}
			})
		}
	}
}

// TestSlowPartOfAppend: while one part waits for a recall, the later ones do not poll.
func TestSlowPartOfAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAppendedFile()
		f.takes = time.Second
		f.waits.Store(0)
		f.append(0, 1, 2, 3)
		if f.waits.Load() != 3 {
			t.Errorf("three parts waited %d times", f.waits.Load())
		}
	})
}

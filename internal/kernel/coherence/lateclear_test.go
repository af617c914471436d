// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// dropLog is a kernel that records invalidations. An empty range stands for the attributes.
type dropLog struct {
	Kernel
	mu    sync.Mutex
	drops []byteRange
}

func (*dropLog) MayClear(NewEnd) {}
func (*dropLog) Changed(Change)  {}
func (*dropLog) Sizing() Sizing  { return AllSizes }

func (k *dropLog) InvalidateInode(ino format.Ino, _ bool) bool {
	k.InvalidateRange(ino, 0, 0)
	return true
}

func (k *dropLog) InvalidateRange(_ format.Ino, from, to int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.drops = append(k.drops, byteRange{from, to})
}

// TestGuardEntry counts the notifications that lookups cost after another mount had the lock.
func TestGuardEntry(t *testing.T) {
	sized := func(size uint64) Inode { return Inode{Size: size, Regular: true} }
	lose := func(r *Rules, size uint64) { r.Refs.markStale(0, true, map[format.Ino]Inode{theFile: sized(size)}) }
	for _, c := range []struct {
		name    string
		between func(*Rules) // after the loss of the lock at size 5000
		found   []Inode
		want    []byteRange
	}{
		{name: "unchanged", found: []Inode{sized(5000)}},
		{name: "longer", found: []Inode{sized(5001)}, want: []byteRange{{}}},
		{"longer and told", func(r *Rules) { r.Refs.clearUntoldSize(theFile) }, []Inode{sized(5001)}, nil},
		{"longer before a second loss", func(r *Rules) { lose(r, 5001) }, []Inode{sized(5001)}, []byteRange{{}}},
		{"longer with a new owner", nil, []Inode{{5001, true, Access{UID: 1}}}, []byteRange{{5000, 5001}}},
		{name: "cut at the end of a page", found: []Inode{sized(pageSize)}},
		{"cut three times", nil, []Inode{sized(30), sized(20), sized(10)}, []byteRange{{29, 30}, {9, 20}}},
		{"cut before a second loss", func(r *Rules) { lose(r, 10) }, []Inode{sized(10)}, []byteRange{{9, 10}}},
		{
			"cut after an announcement", func(r *Rules) { r.Refs.noteAnnounced(theFile, 9000) },
			[]Inode{sized(5000)}, []byteRange{{4999, 5000}},
		},
		{"cut and unmounted", (*Rules).Close, []Inode{sized(10)}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, k := new(Rules), new(dropLog)
				r.Init(Options{Kernel: k, Tasks: Goroutines{}})
				r.Refs.Add(theFile, 1, false)
				lose(r, 5000)
				if c.between != nil {
					c.between(r)
				}
				for _, f := range c.found {
					(&Call{Rules: r}).GuardEntry(theFile, f)
					r.Refs.MarkCached(theFile)
				}
				time.Sleep(10 * clearTime)
				synctest.Wait()
				if !slices.Equal(k.drops, c.want) {
					t.Errorf("dropped %v, want %v", k.drops, c.want)
				}
			})
		})
	}
}

// TestLateDropSparesNewAccess: the drop of a last page is due while a GETATTR fetches a new owner.
func TestLateDropSparesNewAccess(t *testing.T) {
	for name, c := range map[string]struct {
		answered bool
		later    int
	}{"it waits for the lock": {false, 0}, "its reply is under way": {true, 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, k := new(Rules), new(dropLog)
				r.Init(Options{Kernel: k, Tasks: Goroutines{}})
				r.Refs.Add(theFile, 1, false)
				r.dropEndLater(theFile, 10)
				time.Sleep(clearTime - time.Millisecond)
				r.Refs.markStale(0, true, nil)
				if c.answered {
					r.Refs.isNewAccess(theFile, Access{UID: 1})
					r.Refs.MarkCached(theFile)
				}
				for _, want := range []int{0, c.later, c.later} {
					time.Sleep(accessTime)
					k.mu.Lock()
					if len(k.drops) != want {
						t.Errorf("dropped %v, want %d drops", k.drops, want)
					}
					k.mu.Unlock()
				}
			})
		})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// writeSmall makes the files 0, 1 and so on, and returns their inodes.
func writeSmall(w *World, n int) map[format.Ino]bool {
	inos := make(map[format.Ino]bool)
	for i := range n {
		name := fmt.Sprint(i)
		w.Write(name, Contents(name, 1000+i))
		inos[w.Stat(name).Ino] = true
	}
	return inos
}

// requestsFor runs a command, and counts the requests that have a call on one of some inodes.
func requestsFor(w *World, op string, inos map[format.Ino]bool, c Command) (calls, requests int) {
	var mu sync.Mutex
	batches := make(map[int64]bool)
	p := w.Hooked(func(c simtest.Call, do func() error) error {
		mu.Lock()
		if c.Op == op && inos[c.Ino] {
			calls++
			if !c.IsBatched || !batches[c.Request] {
				requests++
			}
			batches[c.Request] = true
		}
		mu.Unlock()
		return do()
	})
	defer p.Kill()
	if err := FailureOf(RunIn(p, c)); err != nil {
		w.T.Fatal(err)
	}
	return calls, requests
}

func TestSmallFilesShareRequests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		inos := writeSmall(w, 300)
		w.Run(RunNow)
		for task, op := range map[string]string{"scrub": "ReadOnline", "verify": "SetHidden"} {
			if calls, requests := requestsFor(w, op, inos, Task(task)); calls != 300 || requests != 2 {
				t.Errorf("%s makes %d calls of %s with %d requests", task, calls, op, requests)
			}
		}
	})
}

// TestScrubFindsDamageInBatch has each kind of small file twice, and one of the two rots.
func TestScrubFindsDamageInBatch(t *testing.T) {
	for _, checksReads := range []string{"true", "false"} {
		Simulate(t, func(t *testing.T, w *World) {
			w.EditPolicy("check_reads = true", "check_reads = "+checksReads)
			want := make(map[string][]byte)
			for _, name := range []string{"good ", "bad "} {
				w.Write(name+"tiny", Contents(name, 100))
				w.Write(name+"middle", Contents(name, 300_000))
				w.Write(name+"sparse", Contents(name, 100))
				w.WriteAt(name+"sparse", []byte("end"), 200_000)
				for _, kind := range []string{"tiny", "middle", "sparse"} {
					want[name+kind] = w.Read(name + kind)
				}
			}
			w.Run(RunNow)
			w.Rot("bad tiny", 99)
			w.Rot("bad middle", 299_999)
			w.Rot("bad sparse", 200_002)
			if r := w.Run(Task("scrub")); r.Files != 6 || r.Objects != 3 {
				t.Errorf("report: %+v", r)
			}
			for name, data := range want {
				w.ExpectData(name, data)
			}
		})
	}
}

// TestScrubSkipsWhatChangesInBatch changes files between their examination and their reads.
func TestScrubSkipsWhatChangesInBatch(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		inos := writeSmall(w, 5)
		w.Run(RunNow)
		var once sync.Once
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "ReadOnline" && inos[c.Ino] {
				once.Do(func() {
					w.WriteAt("1", []byte("new"), 0)
					w.Run(Release("3"))
				})
			}
			return do()
		})
		if r, err := RunIn(p, Task("scrub")); FailureOf(r, err) != nil || r.Files != 3 || r.Objects != 0 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestVerifyCertifiesOnlyGoodCopies has a bad copy in the middle of a batch.
func TestVerifyCertifiesOnlyGoodCopies(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		inos := writeSmall(w, 5)
		w.Run(RunNow)
		time.Sleep(time.Hour)
		w.Store1.Rot(Contents("2", 1002)[:32])
		if r, _ := w.Attempt(Task("verify")); r.Files != 4 || r.Failed != 1 {
			t.Errorf("report: %+v", r)
		}
		for i := range len(inos) {
			c := w.Ls(fmt.Sprint(i)).Copies[0]
			isFresh := time.Since(time.Unix(c.Verified, 0)) < time.Minute
			if isFresh != (i != 2) || c.Damaged == isFresh {
				t.Errorf("file %d has %+v", i, c)
			}
		}
	})
}

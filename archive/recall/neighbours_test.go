// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// releasedFiles makes files of one block that share an object in copy1.
func releasedFiles(w *World, owner uint32, pattern string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf(pattern, i))
		w.As(owner, owner).Write(names[i], Contents(names[i], format.SmallSize))
	}
	w.Run(RunNow, Release("."))
	return names
}

func online(h *Node, names []string) (n int) {
	for _, name := range names {
		if h.Stat(name).Offline == 0 {
			n++
		}
	}
	return n
}

// readTwo makes two misses, and lets the agent finish what follows from them.
func readTwo(h *Node, names []string) {
	h.Read(names[0])
	h.Read(names[1])
	time.Sleep(time.Second)
}

// TestWaiterWakesAgent: no fake time passes during a recall, or while the agent stops.
func TestWaiterWakesAgent(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedFiles(w, 7, "f%d", 2)
		var lists atomic.Int64
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Waiting" {
				lists.Add(1)
			}
			return do()
		})
		agent := w.StartAgentIn(p)
		time.Sleep(510 * time.Millisecond)
		lists.Store(0)
		time.Sleep(3 * time.Second)
		if lists.Load() != 3 {
			t.Errorf("an idle agent has listed the waiters %d times", lists.Load())
		}
		start := time.Now()
		w.ExpectData(names[0], Contents(names[0], format.SmallSize))
		w.Append(names[1], []byte("more"))
		if err := agent.Stop(); err != nil || time.Since(start) != 0 {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// TestNeighbours: a restored volume has other inode numbers than the index of the object.
func TestNeighbours(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		other := releasedFiles(w, 7, "d0/other%d", 2)
		names := releasedFiles(w, 7, "d%d/f", 8)
		for _, h := range []*Node{w.Node, w.Restore(false, Store1, Store2)} {
			h.StartAgent()
			time.Sleep(2 * time.Second)
			before := h.Stat(names[7]).Stat
			readTwo(h, []string{names[3], other[0]})
			if n := online(h, names); n != 1 {
				t.Errorf("%s: %d files are online after one miss", h.Name, n)
			}
			readTwo(h, names[3:])
			if online(h, names) != 8 || online(h, other) != 1 || h.Stat(names[7]).Stat != before {
				t.Errorf("%s: %d and %d files are online, or %+v has changed", h.Name, online(h, names),
					online(h, other),
					before)
			}
			h.ExpectState(Releasable, names...)
			h.ExpectData(names[0], Contents(names[0], format.SmallSize))
		}
	})
}

// TestNeighboursAreNotInUse: min_age protects only the files that an application has waited for.
func TestNeighboursAreNotInUse(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedFiles(w, 7, "f%d", 5)
		w.Mount.JumpClock(time.Hour)
		agent := w.StartAgent()
		readTwo(w.Node, names)
		_ = agent.Stop()
		w.Sync()
		r := w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Releaser.Free(ctx, 1<<20)
		})
		if r.Files != 3 || online(w.Node, names[:2]) != 2 {
			t.Errorf("%d files were released", r.Files)
		}
	})
}

func TestLimitsOfNeighbours(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		prepare func(w *World, names []string)
		online  int
	}{
		"half of the quota": {func(w *World, _ []string) {
			w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
				return v.AddQuotaRule(c, format.QuotaRule{
					NameVal: [3]uint64{7701, 2}, NameSource: [3]uint8{2: 2}, Limit: 8 * format.SmallSize, Prio: 1,
					Op: format.QuotaOpData,
				})
			})
		}, 4},
		"watermark": {func(w *World, _ []string) { w.EditPolicy("low = 80", "low = 0") }, 2},
		"rot":       {func(w *World, names []string) { w.Store1.Rot(Contents(names[4], format.SmallSize)) }, 7},
	}) {
		t.Run(name, func(t *testing.T) {
			SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
				w.EditPolicy("by = []", `by = ["user"]`)
				names := releasedFiles(w, 7, "f%d", 8)
				c.prepare(w, names)
				w.StartAgent()
				readTwo(w.Node, names)
				if online(w.Node, names) != c.online {
					t.Errorf("%d files are online, want %d", online(w.Node, names), c.online)
				}
				for _, name := range names {
					if why := w.Ls(name).Error; why != "" {
						t.Errorf("%s: %s", name, why)
					}
					w.ExpectData(name, Contents(name, format.SmallSize))
				}
			})
		})
	}
}

// TestNeighboursGiveWay: they wait for an application in another object, which never waits for
// them.
func TestNeighboursGiveWay(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		slow, names := releasedFiles(w, 8, "slow%d", 1), releasedFiles(w, 7, "f%d", 5)
		p, object := w.Process(), w.Ls(slow[0]).Copies[0].Object
		arrive, finish := make(chan struct{}), make(chan struct{})
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && strings.Contains(c.Name, object) {
				<-arrive
			} else if c.Op == "Stage" && c.IsBatched {
				<-finish
			}
			return do()
		})
		w.StartAgentIn(p)
		result := w.Go(func(u simtest.User) { u.Read(slow[0]) })
		synctest.Wait()
		readTwo(w.Node, names)
		if online(w.Node, names) != 2 {
			t.Errorf("%d files are online while an application waits", online(w.Node, names))
		}
		close(arrive)
		if err := <-result; err != nil {
			t.Error(err)
		}
		time.Sleep(2 * time.Second)
		w.WriteAt(names[4], []byte("new"), 0) // the agent has fetched this file, and hangs
		close(finish)
		time.Sleep(time.Second)
		if got := string(w.ReadAt(names[4], 0, 3)); got != "new" || online(w.Node, names) != 5 {
			t.Errorf("the file starts with %q, and %d files are online", got, online(w.Node, names))
		}
	})
}

// TestFaultsAmongNeighbours strikes in the middle of a batch.
func TestFaultsAmongNeighbours(t *testing.T) {
	for _, blow := range Cases([]SimBlow{KillAfter, FailBefore, FailAfter, CrashHost}) {
		t.Run(string(blow), func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				names, p, h := releasedFiles(w, 7, "f%d", 6), w.Process(), w.Node
				var stages atomic.Int64
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op != "Stage" || stages.Add(1) != 4 {
						return do()
					}
					if blow != FailBefore {
						_ = do()
					}
					if blow == KillAfter || blow == CrashHost {
						p.Kill()
					}
					return syscall.EIO
				})
				w.StartAgentIn(p)
				readTwo(w.Node, names)
				if blow == CrashHost {
					w.Crash()
					h = w.Another("again")
				}
				h.StartAgent()
				for _, name := range names {
					h.ExpectData(name, Contents(name, format.SmallSize))
				}
				if stages.Load() < 4 {
					t.Errorf("the agent has staged only %d files", stages.Load())
				}
			})
		})
	}
}

// TestReadersTakeTurns: one owner has all files, each of which takes 100 s.
func TestReadersTakeTurns(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("files = 50000", "files = 1")
		OneCopy(w)
		w.Write("short", Contents("short", 10))
		names := releasedFiles(w, 0, "long%d", 9)
		w.Store1.Set(simtest.Condition{Bandwidth: format.SmallSize / 100})
		var long []<-chan error
		for _, name := range names {
			long = append(long, w.As(7, 7).Go(func(u simtest.User) { u.Read(name) }))
		}
		w.StartAgent()
		time.Sleep(time.Second)
		start := time.Now()
		w.As(8, 8).Read("short")
		if time.Since(start) > 50*time.Second {
			t.Errorf("the read of another user took %v", time.Since(start))
		}
		w.Store1.Set(simtest.Condition{})
		for _, result := range long {
			if err := <-result; err != nil {
				t.Error(err)
			}
		}
	})
}

// TestRequestsForManyFiles counts the requests that are about the files and their paths. They do
// not grow with the files of a batch.
func TestRequestsForManyFiles(t *testing.T) {
	testenv.Slow(t)
	free := func(ctx context.Context, a *Archive) (Report, error) {
		return a.Releaser.Free(ctx, 1<<30)
	}
	for _, files := range []int{3, 40} {
		Simulate(t, func(t *testing.T, w *World) {
			OneCopy(w)
			w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
			w.Run(RunNow, RunNow)
			var inos []format.Ino
			for i := range files {
				w.Write(fmt.Sprint("d/", i), []byte("data"))
				inos = append(inos, w.Stat(fmt.Sprint("d/", i)).Ino)
			}
			for i, step := range []struct {
				command Command
				want    int
			}{{RunNow, 11}, {Release("d"), 6}, {Stage("d"), 13}, {free, 6}} {
				var mu sync.Mutex
				requests, seen, p := 0, map[int64]bool{}, w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					mu.Lock()
					isNote := c.Op == "GetXattr" && strings.Contains(c.Name, ".used.")
					switch {
					case isNote && !c.IsBatched: // of the directory, for which the destinations race
					case (isNote || slices.Contains(inos, c.Ino)) && (!c.IsBatched || !seen[c.Request]):
						requests, seen[c.Request] = requests+1, true
					}
					mu.Unlock()
					return do()
				})
				r, err := RunIn(p, step.command)
				if err = FailureOf(r, err); err != nil || requests != step.want || r.Files != int64(files) {
					t.Errorf("command %d: %d requests for %d files, %v; want %d", i+1, requests,
						r.Files, err, step.want)
				}
			}
		})
	}
}

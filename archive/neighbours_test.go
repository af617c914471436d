// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/internal/test/testvolume"
	"scoutfs/volume"
)

// releasedFiles makes files of one block that share an object in copy1.
func (w *world) releasedFiles(owner uint32, pattern string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf(pattern, i))
		w.As(owner, owner).Write(names[i], contents(names[i], format.SmallSize))
	}
	w.run(runNow, release("."))
	return names
}

func (h *host) online(names []string) (n int) {
	for _, name := range names {
		if h.Stat(name).Offline == 0 {
			n++
		}
	}
	return n
}

// readTwo makes two misses, and lets the agent finish what follows from them.
func (h *host) readTwo(names []string) {
	h.Read(names[0])
	h.Read(names[1])
	time.Sleep(time.Second)
}

func oneCopy(w *world) { w.addRule(`copies = [{ to = "copy1" }]`) }

// TestWaiterWakesAgent: no fake time passes during a recall, or while the agent stops.
func TestWaiterWakesAgent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		names := w.releasedFiles(7, "f%d", 2)
		var lists atomic.Int64
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Waiting" {
				lists.Add(1)
			}
			return do()
		})
		agent := w.startAgentIn(p)
		time.Sleep(510 * time.Millisecond)
		lists.Store(0)
		time.Sleep(3 * time.Second)
		if lists.Load() != 3 {
			t.Errorf("an idle agent has listed the waiters %d times", lists.Load())
		}
		start := time.Now()
		w.expectData(names[0], contents(names[0], format.SmallSize))
		w.Append(names[1], []byte("more"))
		if err := agent.stop(); err != nil || time.Since(start) != 0 {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// TestNeighbours: a restored volume has other inode numbers than the index of the object.
func TestNeighbours(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		other := w.releasedFiles(7, "d0/other%d", 2)
		names := w.releasedFiles(7, "d%d/f", 8)
		for _, h := range []*host{w.host, w.restore(false, store1, store2)} {
			h.startAgent()
			time.Sleep(2 * time.Second)
			before := h.Stat(names[7]).Stat
			h.readTwo([]string{names[3], other[0]})
			if n := h.online(names); n != 1 {
				t.Errorf("%s: %d files are online after one miss", h.Name, n)
			}
			h.readTwo(names[3:])
			if h.online(names) != 8 || h.online(other) != 1 || h.Stat(names[7]).Stat != before {
				t.Errorf("%s: %d and %d files are online, or %+v has changed", h.Name, h.online(names), h.online(other),
					before)
			}
			h.expectState(Releasable, names...)
			h.expectData(names[0], contents(names[0], format.SmallSize))
		}
	})
}

// TestNeighboursAreNotInUse: min_age protects only the files that an application has waited for.
func TestNeighboursAreNotInUse(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		names := w.releasedFiles(7, "f%d", 5)
		w.Mount.JumpClock(time.Hour)
		agent := w.startAgent()
		w.readTwo(names)
		_ = agent.stop()
		w.Sync()
		r := w.run(func(ctx context.Context, a *Archive) (Report, error) {
			return reported(a.releaser.Free(ctx, 1<<20))
		})
		if r.Files != 3 || w.online(names[:2]) != 2 {
			t.Errorf("%d files were released", r.Files)
		}
	})
}

func TestLimitsOfNeighbours(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world, names []string)
		online  int
	}{
		"half of the quota": {func(w *world, _ []string) {
			w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
				return v.AddQuotaRule(c, format.QuotaRule{
					NameVal: [3]uint64{7701, 2}, NameSource: [3]uint8{2: 2}, Limit: 8 * format.SmallSize, Prio: 1,
					Op: format.QuotaOpData,
				})
			})
		}, 4},
		"watermark": {func(w *world, _ []string) { w.EditPolicy("low = 80", "low = 0") }, 2},
		"rot":       {func(w *world, names []string) { w.store1.Rot(contents(names[4], format.SmallSize)) }, 7},
	} {
		t.Run(name, func(t *testing.T) {
			simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
				w.EditPolicy("by = []", `by = ["user"]`)
				names := w.releasedFiles(7, "f%d", 8)
				c.prepare(w, names)
				w.startAgent()
				w.readTwo(names)
				if w.online(names) != c.online {
					t.Errorf("%d files are online, want %d", w.online(names), c.online)
				}
				for _, name := range names {
					if why := w.ls(name).Error; why != "" {
						t.Errorf("%s: %s", name, why)
					}
					w.expectData(name, contents(name, format.SmallSize))
				}
			})
		})
	}
}

// TestNeighboursGiveWay: they wait for an application in another object, which never waits for
// them.
func TestNeighboursGiveWay(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		slow, names := w.releasedFiles(8, "slow%d", 1), w.releasedFiles(7, "f%d", 5)
		p, object := w.Process(), w.ls(slow[0]).Copies[0].Object
		arrive, finish := make(chan struct{}), make(chan struct{})
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && strings.Contains(c.Name, object) {
				<-arrive
			} else if c.Op == "Stage" && c.IsBatched {
				<-finish
			}
			return do()
		})
		w.startAgentIn(p)
		result := w.Go(func(u simtest.User) { u.Read(slow[0]) })
		synctest.Wait()
		w.readTwo(names)
		if w.online(names) != 2 {
			t.Errorf("%d files are online while an application waits", w.online(names))
		}
		close(arrive)
		if err := <-result; err != nil {
			t.Error(err)
		}
		time.Sleep(2 * time.Second)
		w.WriteAt(names[4], []byte("new"), 0) // the agent has fetched this file, and hangs
		close(finish)
		time.Sleep(time.Second)
		if got := string(w.ReadAt(names[4], 0, 3)); got != "new" || w.online(names) != 5 {
			t.Errorf("the file starts with %q, and %d files are online", got, w.online(names))
		}
	})
}

// TestFaultsAmongNeighbours strikes in the middle of a batch.
func TestFaultsAmongNeighbours(t *testing.T) {
	for _, blow := range []simBlow{killAfter, failBefore, failAfter, crashHost} {
		t.Run(string(blow), func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				names, p, h := w.releasedFiles(7, "f%d", 6), w.Process(), w.host
				var stages atomic.Int64
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op != "Stage" || stages.Add(1) != 4 {
						return do()
					}
					if blow != failBefore {
						_ = do()
					}
					if blow == killAfter || blow == crashHost {
						p.Kill()
					}
					return syscall.EIO
				})
				w.startAgentIn(p)
				w.readTwo(names)
				if blow == crashHost {
					w.Crash()
					h = w.another("again")
				}
				h.startAgent()
				for _, name := range names {
					h.expectData(name, contents(name, format.SmallSize))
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
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("files = 50000", "files = 1")
		oneCopy(w)
		w.Write("short", contents("short", 10))
		names := w.releasedFiles(0, "long%d", 9)
		w.store1.Set(simtest.Condition{Bandwidth: format.SmallSize / 100})
		var long []<-chan error
		for _, name := range names {
			long = append(long, w.As(7, 7).Go(func(u simtest.User) { u.Read(name) }))
		}
		w.startAgent()
		time.Sleep(time.Second)
		start := time.Now()
		w.As(8, 8).Read("short")
		if time.Since(start) > 50*time.Second {
			t.Errorf("the read of another user took %v", time.Since(start))
		}
		w.store1.Set(simtest.Condition{})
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
	free := func(ctx context.Context, a *Archive) (Report, error) { return reported(a.releaser.Free(ctx, 1<<30)) }
	for _, files := range []int{3, 40} {
		simulate(t, func(t *testing.T, w *world) {
			oneCopy(w)
			w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
			w.run(runNow, runNow)
			var inos []format.Ino
			for i := range files {
				w.Write(fmt.Sprint("d/", i), []byte("data"))
				inos = append(inos, w.Stat(fmt.Sprint("d/", i)).Ino)
			}
			for i, step := range []struct {
				command command
				want    int
			}{{runNow, 12}, {release("d"), 6}, {stage("d"), 14}, {free, 6}} {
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
				r, err := runIn(p, step.command)
				if err = failureOf(r, err); err != nil || requests != step.want || r.Files != int64(files) {
					t.Errorf("command %d: %d requests for %d files, %v; want %d", i+1, requests,
						r.Files, err, step.want)
				}
			}
		})
	}
}

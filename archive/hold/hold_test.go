// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hold_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

var tree = []string{"case", "case/a", "case/sub", "case/sub/b", "case/sub/link", "case/empty"}

func makeTree(w *World) {
	w.WriteText("case/a", "text a")
	w.WriteText("case/sub/b", "text b")
	w.Symlink("b", "case/sub/link")
	w.Mkdir("case/empty")
	w.WriteText("other", "free")
}

// expectHeld tries to rename each inode, and to change the mode of each but the link.
func expectHeld(h *Node, want bool, names ...string) {
	h.T.Helper()
	for _, name := range names {
		err := h.Try(func(u simtest.User) { u.Touch(name, time.Now()) })
		if name == "case/sub/link" {
			err = h.Try(func(u simtest.User) { u.Rename(name, name+"2"); u.Rename(name+"2", name) })
		}
		if errors.Is(err, syscall.EPERM) != want || !want && err != nil {
			h.T.Errorf("a change of %s gives %v, and it should be held: %v", name, err, want)
		}
	}
}

func setRetention(h *Node, name string, bits uint64) error {
	return h.Try(func(u simtest.User) {
		u.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.SetAttrX(c, ino, &format.IocAttrX{Mask: format.IocAttrBits, Bits: bits})
		})
	})
}

func TestHoldFreezesTree(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		makeTree(w)
		w.Link("case/a", "outside")
		if r := w.Run(HoldTree("case", NoTime)); r.Files != int64(len(tree)) {
			t.Errorf("the hold counts %d inodes", r.Files)
		}
		for name, change := range map[string]func(simtest.User){
			"write":           func(u simtest.User) { u.WriteAt("case/a", []byte("x"), 0) },
			"write by a link": func(u simtest.User) { u.WriteAt("outside", []byte("x"), 0) },
			"create":          func(u simtest.User) { u.Write("case/empty/new", nil) },
			"mkdir":           func(u simtest.User) { u.Mkdir("case/new") },
			"link in":         func(u simtest.User) { u.Link("other", "case/new") },
			"move in":         func(u simtest.User) { u.Rename("other", "case/new") },
			"replace":         func(u simtest.User) { u.Rename("other", "case/a") },
			"move out":        func(u simtest.User) { u.Rename("case/sub", "sub") },
			"rename the top":  func(u simtest.User) { u.Rename("case", "case2") },
			"remove a link":   func(u simtest.User) { u.Remove("case/sub/link") },
			"rmdir":           func(u simtest.User) { u.Remove("case/empty") },
			"chmod":           func(u simtest.User) { u.Chmod("case/sub", 0) },
			"xattr":           func(u simtest.User) { u.SetXattr("case/sub", "user.x", "") },
			"grow": func(u simtest.User) {
				u.Do("case/a", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
					return v.Fallocate(c, ino, 0, 0, 1<<20)
				})
			},
			"move blocks out": func(u simtest.User) {
				u.Write("taker", nil)
				move := &volume.Move{To: u.Stat("taker").Ino, Len: 4096}
				u.Do("case/a", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
					move.From = ino
					return v.MoveBlocks(c, move)
				})
			},
		} {
			if err := w.Another("second").Try(change); !errors.Is(err, syscall.EPERM) {
				t.Errorf("%s gives %v", name, err)
			}
		}
		if err := setRetention(w.Node, "case/a", 0); !errors.Is(err, syscall.EPERM) {
			t.Errorf("clearing the flag gives %v", err)
		}
		w.Run(RunNow, Release("case"), Stage("case"))
		w.ExpectTexts("case/a", "text a", "case/sub/b", "text b")
		expectHeld(w.Node, false, "other")
		w.Run(LiftHold("case"))
		expectHeld(w.Node, false, tree...)
		w.ExpectFailure(LiftHold("case"), "has no hold")
	})
}

func TestHoldsOverlap(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		makeTree(w)
		if err := setRetention(w.Node, "case/a", format.IocAttrRetention); err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for _, name := range []string{".", "case", "case/sub"} {
			wg.Go(func() { w.Run(HoldTree(name, NoTime)) })
		}
		wg.Wait()
		w.Run(RunNow, Task("dump"), LiftHold("case"))
		expectHeld(w.Node, true, tree...)
		w.Run(LiftHold("."))
		expectHeld(w.Node, true, "case/a", "case/sub", "case/sub/b")
		expectHeld(w.Node, false, "case", "case/empty", "other")
		w.Run(LiftHold("case/sub"))
		expectHeld(w.Node, false, "case/sub", "case/sub/b")
		if err := setRetention(w.Node, "case/a", 0); err != nil {
			t.Error(err)
		}
	})
}

func TestRepeatedHoldFails(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		makeTree(w)
		w.Run(HoldTree("case", NoTime))
		p, bad := w.Process(), w.Stat("case/sub/b").Ino
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Name == format.HeldName && c.Ino == bad {
				return syscall.EIO
			}
			return do()
		})
		err := FailureOf(RunIn(p, HoldTree("case", NoTime)))
		if list := w.Holds(); err == nil || len(list) != 1 || list[0].Complete {
			t.Errorf("the hold gives %v, and the holds are %+v", err, list)
		}
	})
}

func TestHeldFileIsHealed(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("case/f", 300_000, 1000)
		w.Run(HoldTree(".", NoTime), Task("scrub"))
		w.ExpectData("case/f", data)
		expectHeld(w.Node, true, "case/f")
	})
}

func TestHoldEnds(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		makeTree(w)
		start := w.Mount.Now()
		w.ExpectFailure(HoldTree("case", start.Add(-time.Hour)), "has passed")
		w.ExpectFailure(HoldTree(".scoutfs-archive", NoTime), "own files")
		w.Run(HoldTree("case", start.Add(5*time.Minute)), HoldTree("case", start.Add(10*time.Minute)))
		w.ExpectFailure(HoldTree("case", start.Add(time.Minute)), "lasts longer")
		w.StartAgent()
		time.Sleep(9 * time.Minute)
		expectHeld(w.Node, true, tree...)
		time.Sleep(3 * time.Minute)
		expectHeld(w.Node, false, tree...)
		var events []string
		w.Run(func(ctx context.Context, a *archive.Archive) (_ archive.Report, err error) {
			_, err = a.Log(ctx, archive.LogQuery{Kinds: []string{"hold", "lift"}}, func(e *archive.Event) error {
				events = append(events, e.Kind+" "+e.Cause+" "+e.Reason)
				return nil
			})
			return archive.Report{}, err
		})
		want := []string{"hold command case 27-114", "hold command case 27-114", "lift end case 27-114"}
		if !slices.Equal(events, want) || len(w.Holds()) != 0 {
			t.Errorf("the log has %q, and the holds are %+v", events, w.Holds())
		}
	})
}

func TestHoldSurvivesRestore(t *testing.T) {
	for name, save := range map[string][]Command{"in a dump": {RunNow, DumpLater}, "in an object": {BackUpOnly}} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				makeTree(w)
				w.Run(RunNow, HoldTree("case", NoTime))
				w.Run(save...)
				h := w.Restore(false, Store1, Store2)
				if err := FailureOf(h.TryRestore(true, Store1, Store2)); err != nil {
					t.Fatalf("the repeated restore gives %v", err)
				}
				expectHeld(h, true, tree...)
				if list := h.Holds(); len(list) != 1 || !list[0].Complete || list[0].Reason != "case 27-114" {
					t.Errorf("the holds are %+v", list)
				}
				h.Run(LiftHold("case"))
				expectHeld(h, false, tree...)
			})
		})
	}
}

func TestCopyOfHeldTreeIsFree(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		makeTree(w)
		w.Run(HoldTree("case", NoTime), RunNow, DumpLater)
		w.Run(UndeleteAt("case", w.Moment(), "copy"), RunNow)
		w.Remove("copy")
		if list := w.Holds(); len(list) != 1 {
			t.Errorf("the holds are %+v", list)
		}
	})
}

// The command or its host dies after each change in turn. Whatever is listed afterwards must hold.
func TestInterruptedHold(t *testing.T) {
	for _, lifts := range []bool{false, true} {
		for nr, isReached := 1, true; isReached; nr += testenv.Size(1, 3) {
			Simulate(t, func(t *testing.T, w *World) {
				makeTree(w)
				w.SyncAll()
				command := HoldTree("case", NoTime)
				if lifts {
					w.Run(command)
					command = LiftHold("case")
				}
				var calls atomic.Int64
				victim := w.Another("victim")
				p := victim.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					isChange := c.Op == "SetHidden" || c.Op == "RemoveHidden" || c.Op == "Commit"
					if isChange && calls.Add(1) == int64(nr) {
						defer p.Kill()
					}
					return do()
				})
				_, _ = RunIn(p, command)
				isReached = calls.Load() >= int64(nr)
				if nr%2 == 0 {
					victim.Crash()
				}
				time.Sleep(3 * time.Minute)
				w.Run(RunOnce)
				list := w.Holds()
				expectHeld(w.Node, len(list) > 0, tree...)
				if len(list) > 0 && !list[0].Complete || !isReached && lifts == (len(list) > 0) {
					t.Errorf("after call %d the holds are %+v", nr, list)
				}
			})
		}
	}
}

func TestRequestsOfHold(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		count := func(dir string, files int) int {
			for i := range files {
				w.Write(fmt.Sprintf("%s/%d", dir, i), nil)
			}
			var mu sync.Mutex
			seen, p := map[int64]bool{}, w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				mu.Lock()
				if c.Name == format.HeldName {
					seen[c.Request] = true
				}
				mu.Unlock()
				return do()
			})
			if err := FailureOf(RunIn(p, HoldTree(dir, NoTime))); err != nil {
				t.Fatal(err)
			}
			return len(seen)
		}
		if got := count("d", 1000); got != 5 {
			t.Errorf("1,000 files and their directory take %d requests, want 5", got)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

const (
	onlyInFirst  = `{ to = "copy1" }, { to = "copy2", keep = "0" }`
	onlyInSecond = `{ to = "copy1", keep = "0" }, { to = "copy2" }`
)

// expectCopiesIn compares the destinations of all copies that a file records.
func expectCopiesIn(h *Node, name, want string) {
	h.T.Helper()
	var got []string
	h.Run(func(_ context.Context, a *Archive) (Report, error) {
		f, err := a.Inodes.Examine(h.Stat(name).Ino, inode.Brief)
		if err == nil {
			for _, c := range f.Copies {
				got = append(got, c.Destination)
			}
		}
		return Report{}, err
	})
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		h.T.Fatalf("%s has copies in %v, want %s", name, got, want)
	}
}

func TestCopyExpires(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.SetCopies(`{ to = "copy1", keep = "1min" }, { to = "copy2" }`)
		w.KeepDeletedFor("0")
		old := w.ArchiveAlone("old", 5000)
		w.Run(Release("old"))
		time.Sleep(time.Minute)
		young := w.ArchiveAlone("young", 5000)
		w.RunWithoutFetch(Task("repack"), RunNow)
		expectCopiesIn(w.Node, "old", "copy2")
		w.ExpectState(Released, "old")
		w.ExpectFaults("archive_no_agent")
		if StoreHolds(w.Store1, old) || !StoreHolds(w.Store1, young) {
			t.Error("the first destination should have only the young file")
		}
		if r, _ := w.EmptyVolume("partial").TryRestore(false, Store1); r.Failed != 1 {
			t.Errorf("a restore without the lasting copy reports %+v", r)
		}
		restored := w.Restore(false, Store2)
		restored.Run(Stage("."))
		restored.ExpectData("old", old)

		w.SetCopies(`{ to = "copy1" }, { to = "copy2" }`)
		w.Run(RunNow)
		expectCopiesIn(w.Node, "old", "copy1 copy2")
	})
}

// An agent takes the jobs for a new policy before it has noticed that policy by itself.
func TestJobsOfNewerPolicy(t *testing.T) {
	steps := []func(*copier.Copier, context.Context) error{
		(*copier.Copier).Scan,
		(*copier.Copier).DispatchDue,
		func(c *copier.Copier, ctx context.Context) error { return c.CopyDue(ctx, "copy2") },
	}
	take := func(step int) Command {
		return func(ctx context.Context, a *Archive) (Report, error) {
			return Report{}, a.As(ctx, "test", func(own *Parts) error { return steps[step](own.Copier, ctx) })
		}
	}
	for late := 1; late < len(steps); late++ {
		Simulate(t, func(t *testing.T, w *World) {
			w.SetCopies(`{ to = "copy1" }`)
			w.ArchiveAlone("f", 5000)
			w.Run(RunNow) // so that the index does not bring the file again
			w.Run(func(ctx context.Context, a *Archive) (Report, error) {
				w.SetCopies(`{ to = "copy1" }, { to = "copy2" }`)
				for step := range late {
					w.Run(take(step))
				}
				return take(late)(ctx, a)
			})
			w.Run(BackUpOnly)
			expectCopiesIn(w.Node, "f", "copy1 copy2")
		})
	}
}

func TestCopyStaysWithoutKeep(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 5000)
		w.SetCopies(`{ to = "copy2" }`)
		w.Run(RunNow, Task("repack"))
		expectCopiesIn(w.Node, "f", "copy1 copy2")
	})
}

func TestExpiredCopyStaysUntilTheOtherIsGood(t *testing.T) {
	data := Contents("f", 5000)
	object := func(w *World) string { return w.Store2.Keys(destination.ObjectsPrefix)[0] }
	for name, spoil := range NamedCases(map[string]func(w *World){
		"rotten": func(w *World) { w.Store2.Rot(data[:32]) },
		"gone":   func(w *World) { w.Store2.Remove(object(w)) },
		"down":   func(w *World) { w.Store2.Set(simtest.Condition{Down: true}) },
		"cold and short": func(w *World) {
			w.Store2.Set(ColdBucket)
			w.Store2.SetBytes(object(w), data[:100])
		},
		"outdated": func(w *World) {
			w.Write("f", data[:100])
			w.Store2.Set(simtest.Condition{Down: true})
			w.ExpectFailure(RunNow, "refused")
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.KeepDeletedFor("0")
				w.ArchiveAlone("f", len(data))
				w.SetCopies(onlyInSecond)
				spoil(w)
				w.ExpectFailure(Task("repack"), "")
				expectCopiesIn(w.Node, "f", "copy1 copy2")
				w.Store2.Set(simtest.Condition{})
				w.Run(RunNow, Task("repack"))
				expectCopiesIn(w.Node, "f", "copy2")
			})
		})
	}
}

// A repack stops at each step of a drop. The policy then asks for the opposite, and other repacks
// run.
func TestOppositeDrops(t *testing.T) {
	for _, at := range Cases([]string{
		"SetHidden scoutfs.hide.archive.damaged.leaving.", "RemoveHidden scoutfs.hide.archive.copy.",
	}) {
		for _, isKilled := range []bool{false, true} {
			Simulate(t, func(t *testing.T, w *World) {
				w.KeepDeletedFor("0")
				data := w.ArchiveAlone("f", 5000)
				w.Run(Release("f"))
				w.SetCopies(onlyInSecond)
				p := w.Process()
				stopped, resume := make(chan bool), make(chan bool)
				p.SetHook(func(c simtest.Call, do func() error) error {
					if strings.HasPrefix(c.Op+" "+c.Name, at) {
						p.SetHook(nil)
						stopped <- true
						<-resume
					}
					return do()
				})
				go func() {
					_, _ = RunIn(p, Task("repack")) // it may be killed
					close(stopped)
				}()
				if !<-stopped {
					t.Fatalf("the repack has not reached %s", at)
				}
				w.SetCopies(onlyInFirst)
				w.Run(Task("repack"), Task("repack"))
				if isKilled {
					p.Kill()
				}
				close(resume)
				<-stopped
				expectCopiesIn(w.Node, "f", "copy1")
				w.Run(Stage("f"))
				w.ExpectData("f", data)
			})
		}
	}
}

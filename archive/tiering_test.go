// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/simtest"
)

const (
	onlyInFirst  = `{ to = "copy1" }, { to = "copy2", keep = "0" }`
	onlyInSecond = `{ to = "copy1", keep = "0" }, { to = "copy2" }`
)

// expectCopiesIn compares the destinations of all copies that a file records.
func (h *host) expectCopiesIn(name, want string) {
	h.t.Helper()
	var got []string
	h.run(func(_ context.Context, a *Archive) (Report, error) {
		f, err := a.inodes.Examine(h.Stat(name).Ino, inode.Brief)
		if err == nil {
			for _, c := range f.Copies {
				got = append(got, c.Destination)
			}
		}
		return Report{}, err
	})
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		h.t.Fatalf("%s has copies in %v, want %s", name, got, want)
	}
}

func TestCopyExpires(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.setCopies(`{ to = "copy1", keep = "1m" }, { to = "copy2" }`)
		w.keepDeletedFor("0")
		old := w.archiveAlone("old", 5000)
		w.run(release("old"))
		time.Sleep(time.Minute)
		young := w.archiveAlone("young", 5000)
		w.runWithoutFetch(task("repack"), runNow)
		w.expectCopiesIn("old", "copy2")
		w.expectState(Released, "old")
		w.expectFaults("archive_no_agent")
		if storeHolds(w.store1, old) || !storeHolds(w.store1, young) {
			t.Error("the first destination should have only the young file")
		}
		if r, _ := w.emptyVolume("partial").tryRestore(false, store1); r.Failed != 1 {
			t.Errorf("a restore without the lasting copy reports %+v", r)
		}
		restored := w.restore(false, store2)
		restored.run(stage("."))
		restored.expectData("old", old)

		w.setCopies(`{ to = "copy1" }, { to = "copy2" }`)
		w.run(runNow)
		w.expectCopiesIn("old", "copy1 copy2")
	})
}

// An agent takes the jobs for a new policy before it has noticed that policy by itself.
func TestJobsOfNewerPolicy(t *testing.T) {
	steps := []func(*copier.Copier, context.Context) error{
		(*copier.Copier).Scan,
		(*copier.Copier).DispatchDue,
		func(c *copier.Copier, ctx context.Context) error { return c.CopyDue(ctx, "copy2") },
	}
	take := func(step int) command {
		return func(ctx context.Context, a *Archive) (Report, error) {
			return Report{}, a.as(ctx, "test", func(own *parts) error { return steps[step](own.copier, ctx) })
		}
	}
	for late := 1; late < len(steps); late++ {
		simulate(t, func(t *testing.T, w *world) {
			w.setCopies(`{ to = "copy1" }`)
			w.archiveAlone("f", 5000)
			w.run(runNow) // so that the index does not bring the file again
			w.run(func(ctx context.Context, a *Archive) (Report, error) {
				w.setCopies(`{ to = "copy1" }, { to = "copy2" }`)
				for step := range late {
					w.run(take(step))
				}
				return take(late)(ctx, a)
			})
			w.run(backUpOnly)
			w.expectCopiesIn("f", "copy1 copy2")
		})
	}
}

func TestCopyStaysWithoutKeep(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("f", 5000)
		w.setCopies(`{ to = "copy2" }`)
		w.run(runNow, task("repack"))
		w.expectCopiesIn("f", "copy1 copy2")
	})
}

func TestExpiredCopyStaysUntilTheOtherIsGood(t *testing.T) {
	data := contents("f", 5000)
	object := func(w *world) string { return w.store2.Keys(destination.ObjectsPrefix)[0] }
	for name, spoil := range map[string]func(w *world){
		"rotten": func(w *world) { w.store2.Rot(data[:32]) },
		"gone":   func(w *world) { w.store2.Remove(object(w)) },
		"down":   func(w *world) { w.store2.Set(simtest.Condition{Down: true}) },
		"cold and short": func(w *world) {
			w.store2.Set(coldBucket)
			w.store2.SetBytes(object(w), data[:100])
		},
		"outdated": func(w *world) {
			w.Write("f", data[:100])
			w.store2.Set(simtest.Condition{Down: true})
			w.expectFailure(runNow, "refused")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.keepDeletedFor("0")
				w.archiveAlone("f", len(data))
				w.setCopies(onlyInSecond)
				spoil(w)
				w.expectFailure(task("repack"), "")
				w.expectCopiesIn("f", "copy1 copy2")
				w.store2.Set(simtest.Condition{})
				w.run(runNow, task("repack"))
				w.expectCopiesIn("f", "copy2")
			})
		})
	}
}

// A repack stops at each step of a drop. The policy then asks for the opposite, and other repacks
// run.
func TestOppositeDrops(t *testing.T) {
	for _, at := range []string{
		"SetHidden scoutfs.hide.archive.damaged.leaving.", "RemoveHidden scoutfs.hide.archive.copy.",
	} {
		for _, isKilled := range []bool{false, true} {
			simulate(t, func(t *testing.T, w *world) {
				w.keepDeletedFor("0")
				data := w.archiveAlone("f", 5000)
				w.run(release("f"))
				w.setCopies(onlyInSecond)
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
					_, _ = runIn(p, task("repack")) // it may be killed
					close(stopped)
				}()
				if !<-stopped {
					t.Fatalf("the repack has not reached %s", at)
				}
				w.setCopies(onlyInFirst)
				w.run(task("repack"), task("repack"))
				if isKilled {
					p.Kill()
				}
				close(resume)
				<-stopped
				w.expectCopiesIn("f", "copy1")
				w.run(stage("f"))
				w.expectData("f", data)
			})
		}
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination_test

import (
	"bytes"
	"context"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestRollback(t *testing.T) {
	testenv.Slow(t)
	for _, withDump := range []bool{false, true} {
		Simulate(t, func(t *testing.T, w *World) {
			h, at := w.RollBack(withDump)
			h.ExpectFaults("archive_diverged*copy1", "archive_diverged*copy2", "archive_no_agent")
			h.WriteText("home/later", "on the volume") // these reuse the numbers of abandoned inodes
			h.WriteText("home/thesis", "next")
			h.ExpectRefused("has not written", RunNow, Task("dump"), Release("home/sub"))
			h.ExpectRefused(`3 with 16 bytes`, TakingOver(false))
			h.Run(TakingOver(true), RunNow)
			h.ExpectFaults("archive_no_agent")
			for _, from := range []string{Store1, Store2} {
				restored := h.Restore(false, from)
				restored.ExpectTexts("home/thesis", "next", "home/later", "on the volume")
				restored.ExpectNames("home", "later sub thesis")
			}

			h.Rename("home/sub", "home/renamed")
			h.Run(Undelete("home"), UndeleteAt("home/thesis", at, "old"))
			h.ExpectNames("home", "early later new renamed thesis")
			h.ExpectTexts("home/early", "good", "home/new/honest", "work", "home/thesis", "next", "old/thesis", "more")
			var list []*Version
			if h.Run(Versions("home/thesis", &list)); len(list) != 4 {
				t.Fatalf("the versions are %v", list)
			}
			for i, want := range []string{"good", "more", "encrypted", "next"} {
				h.Run(UndeleteAt("home/thesis", list[i].Time, want))
				h.ExpectTexts(want+"/thesis", want)
			}
		})
	}
}

func TestAbandonedFilesStayForKeepDeleted(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		h, _ := w.RollBack(true)
		h.KeepDeletedFor("10min")
		time.Sleep(11 * time.Minute) // the time counts from the take-over
		h.Run(TakingOver(true))
		time.Sleep(9 * time.Minute)
		h.Run(Task("repack"), Undelete("home/new"))
		time.Sleep(2 * time.Minute)
		h.Run(Task("repack"), Task("drill"))
		h.ExpectTexts("home/new/honest", "work", "home/thesis", "good")
		if _, err := h.Attempt(Undelete("ransom")); err == nil || StoreHolds(w.Store1, []byte("encrypted")) {
			t.Errorf("the abandoned files stay: %v", err)
		}
	})
}

// The lost future has deleted the only object of a file that the volume still has.
func TestRollbackBehindRepack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "online")
		w.Run(RunNow)
		mount := w.Snapshot()
		w.Remove("f")
		w.KeepDeletedFor("0")
		w.Run(Task("repack"))
		h := mount()
		h.Run(TakingOver(true))
		h.ExpectFaults("archive_no_agent", "archive_dump_overdue")
		h.ExpectFailure(RunNow, "have to be made again")
		h.Run(RunNow)
		h.Restore(false, Store1).ExpectTexts("f", "online")
	})
}

// An idle agent notices a clone, and goes on by itself once the clone is shut out.
func TestAgentBesideClone(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.CopyAtOnce()
		w.WriteText("f", "data")
		w.Run(RunNow)
		clone := w.Snapshot()()
		agent := w.StartAgent()
		w.AwaitFaults(10 * time.Second)
		clone.Run(Task("dump"))
		w.AwaitFaults(2*destination.AuditPause, "archive_diverged", "archive_diverged")
		w.WriteText("g", "later")
		time.Sleep(time.Minute)
		w.ExpectState(Pending, "g")
		w.Run(TakingOver(false)) // a dump without news needs no flag
		w.AwaitFaults(10 * time.Second)
		w.Await("the copies", 20*time.Second, func() bool { return w.Ls("g").State == Releasable.String() })
		if err := agent.Stop(); err != nil { // its objects must not count as those of the clone
			t.Fatal(err)
		}
		clone.ExpectRefused("belongs to volume", Task("repack"), Release("f"))
		w.Restore(false, Store2).ExpectTexts("g", "later")
	})
}

// Health must not go on asking for a take-over that has succeeded.
func TestAgentOfTrialNoticesTakeOver(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.CopyAtOnce()
		w.WriteText("f", "data")
		w.Run(RunNow)
		trial := w.Restore(false, Store1, Store2)
		trial.StartAgent()
		trial.WriteText("g", "later")
		time.Sleep(70 * time.Second)
		trial.ExpectFault("belongs to volume")
		trial.Run(TakingOver(false), RunNow)
		trial.AwaitFaults(6 * time.Second) // an agent looks every five seconds
	})
}

func TestStaleTakeOver(t *testing.T) {
	testenv.Slow(t)
	for name, change := range map[string]func(*World){
		`"dir/new"`:     func(w *World) { w.WriteText("dir/new", "work") },
		"later changes": func(w *World) { w.Chmod("dir/old", 0o600) },
	} {
		Simulate(t, func(t *testing.T, w *World) {
			w.WriteText("dir/old", "old")
			w.Run(RunNow)
			trial := w.Restore(false, Store1, Store2)
			change(w)
			w.Run(RunNow)
			trial.ExpectRefused(name, TakingOver(false))
			trial.Run(TakingOver(true), RunNow, Task("repack"))
			if trial.ExpectFaults("archive_no_agent"); w.Exists("dir/new") {
				trial.Run(Undelete("dir"))
				trial.ExpectTexts("dir/new", "work")
			}
			w.ExpectFaults("archive_diverged*belongs to", "archive_diverged", "archive_no_agent")
		})
	}
}

func TestTakeOverOfUnreadDestination(t *testing.T) {
	for _, isAhead := range Cases([]bool{false, true}) {
		Simulate(t, func(t *testing.T, w *World) {
			w.WriteText("dir/old", "old")
			w.Symlink("old", "dir/link")
			w.Run(RunNow)
			w.Rename("dir", "moved")
			if w.Run(RunNow); isAhead {
				w.Store1.Set(simtest.Condition{Down: true})
				w.WriteText("moved/old", "newer")
				w.ExpectFailure(RunNow, "refused")
				w.Store1.Set(simtest.Condition{})
			}
			h := w.Restore(true, Store1)
			if isAhead {
				h.ExpectRefused(`"moved/old"`, TakingOver(false))
			}
			h.Run(TakingOver(isAhead), RunNow)
			h.ExpectFaults("archive_no_agent")
		})
	}
}

func TestRollbackToTheTimeBeforeInit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := BareWorld(t)
		mount := w.Snapshot()
		if err := w.TryInit(false, Store1, Store2); err != nil {
			t.Fatal(err)
		}
		w.WriteText("f", "data")
		w.Run(RunNow)
		ExpectErrorText(t, mount().TryInit(false, Store1, Store2), `such as "f"`)
	})
}

// A volume that has lost its state continues its generation, and notices later strangers.
func TestGenerationOutlastsStateDirectory(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		h, _ := w.RollBack(true)
		h.Run(TakingOver(true))
		h.LoseState()
		if err := h.TryInit(false, Store1); err != nil {
			t.Fatal(err)
		}
		h.Run(RunNow, Task("drill"))
		h.Snapshot()().Run(Task("dump"))
		h.ExpectRefused("has not written", Task("repack"))
	})
}

// Release 0.4 announces nothing, but a dump from a lost future betrays itself.
func TestUnannouncedDump(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(RunNow)
		text := w.Store1.Bytes(LastKey(w.Store1, destination.DumpsPrefix, destination.SummarySuffix))
		w.Store1.SetBytes(destination.SummaryKey("19990101-000000-000000-aaaaaaaaaa"), text)
		w.Run(Task("dump"))
		ahead := destination.SummaryKey("19990101-000000-000000-bbbbbbbbbb")
		w.Store1.SetBytes(ahead, bytes.Replace(text, []byte(`"seq":`), []byte(`"seq":1000`), 1))
		w.ExpectRefused(ahead, RunNow, Release("f"))
		w.Store1.Remove(ahead)
		w.Run(Release("f"))
		w.ExpectFaults("archive_no_agent")
	})
}

// restoreBeside restores into a new volume, and calls fn before that first writes a key with a
// prefix.
func restoreBeside(w *World, prefix string, fn func()) (*Node, error) {
	heir := w.EmptyVolume("heir")
	p := heir.Process()
	defer p.Kill()
	turn, isDone := env.NewLock(1), false
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "store.Put" && strings.HasPrefix(c.Name, prefix) {
			release := turn.Acquire()
			if !isDone {
				isDone = true
				fn()
			}
			release()
		}
		return do()
	})
	_, err := RestoreIn(p.Ctx, p.Env, []string{Store1, Store2}, time.Time{}, true)
	return heir, err
}

// The old volume copies a file while a restore writes its dump. It must stay the owner, or the next
// restore would lack that file. The dump of the refused take-over does not disturb it.
func TestTakeOverIsOvertaken(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("old", "old")
		w.Run(RunNow)
		_, err := restoreBeside(w, destination.DumpsPrefix, func() {
			time.Sleep(time.Second)
			w.WriteText("new", "new")
			w.Run(RunNow)
		})
		ExpectErrorText(t, err, "nothing is taken over")
		w.ExpectFaults("archive_no_agent")
		w.WriteText("later", "later")
		w.Remove("old")
		w.Run(RunNow, Release("new"), Undelete("old"), RunNow, Task("drill"))
		w.Restore(true, Store1, Store2).ExpectTexts("old", "old", "new", "new", "later", "later")
	})
}

// A take-over pauses before its claim. A repack of the old volume must leave its dump alone, and
// the new owner must notice the dump of that repack.
func TestRepackBeforeClaim(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.KeepDeletedFor("0")
		w.Run(RunNow)
		heir, err := restoreBeside(w, destination.OwnersPrefix, func() { w.Run(Task("repack")) })
		ExpectErrorText(t, err, "has not written")
		heir.Restore(false, Store1).ExpectTexts("f", "data")
	})
}

// removeFiles is `find DIR -type f -delete` for the files that are chosen by their size.
func removeFiles(h *Node, dir string, isChosen func(size int64) bool) {
	for _, name := range h.List(dir) {
		name = dir + "/" + name
		if st := h.Stat(name); st.Type() == syscall.S_IFDIR {
			removeFiles(h, name, isChosen)
		} else if isChosen(st.Size) {
			h.Remove(name)
		}
	}
}

// The register survives, so the volume goes on, and still notices a clone.
func TestCleanupOfEmptyFiles(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		isEmpty := func(size int64) bool { return size == 0 }
		w.WriteText("f", "data")
		w.Run(RunNow)
		agent := w.StartAgent()
		w.WriteText("queued", "waits for its age")
		time.Sleep(time.Minute + 437*time.Millisecond) // the agent moves its jobs at whole seconds
		synctest.Wait()
		removeFiles(w.Node, ".", isEmpty)
		w.Await("the copies", 15*time.Minute, func() bool { return w.Ls("queued").State == Releasable.String() })
		w.AwaitFaults(time.Minute)
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		w.Snapshot()().Run(Task("dump"))
		removeFiles(w.Node, ".", isEmpty)
		w.ExpectRefused("has not written", RunNow, Release("f"))
	})
}

// Release 0.5 has left the files of a register empty, so a cleanup takes them all.
func TestEmptiedRegister(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(RunNow)
		removeFiles(w.Node, container.Dir+"/"+destination.RegisterPrefix+"copy1", func(int64) bool { return true })
		w.ExpectFaults("archive_no_agent")
		w.WriteText("g", "later")
		w.Run(RunNow, Release("."))
		w.Restore(false, Store1).ExpectTexts("f", "data", "g", "later")
		w.Snapshot()().Run(Task("dump"))
		w.ExpectFaults("archive_diverged*copy1", "archive_diverged*copy2", "archive_no_agent")
	})
}

// An object of the old volume arrives after the last listing, so a take-over gets only the first
// destination. The manual names two remedies.
func TestPartialTakeOver(t *testing.T) {
	testenv.Slow(t)
	for name, remedy := range map[string]func(heir *Node) *Node{
		"restore": func(heir *Node) *Node {
			h := heir.Restore(true, Store2)
			h.Run(TakingOver(true))
			return h
		},
		"abandon": func(heir *Node) *Node {
			heir.Run(TakingOver(true), Undelete("new"))
			return heir
		},
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				h := remedy(takeOverPartly(w, t))
				h.Run(RunNow)
				h.ExpectFaults("archive_no_agent")
				for _, from := range [][]string{{Store1}, {Store2}, {Store1, Store2}} {
					h.Restore(false, from...).ExpectTexts("old", "old", "new", "new")
				}
			})
		})
	}
}

// takeOverPartly holds the objects of the file "new" back until a restore claims a destination.
func takeOverPartly(w *World, t *testing.T) (heir *Node) {
	w.WriteText("old", "old")
	w.Run(RunNow)
	w.WriteText("new", "new")
	heir = w.EmptyVolume("heir")
	writer, restorer := w.Process(), heir.Process()
	defer restorer.Kill()
	claiming, claim := context.WithCancel(restorer.Ctx)
	defer claim()
	writer.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "store.Put" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
			<-claiming.Done()
		}
		return do()
	})
	restorer.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "store.Put" && strings.HasPrefix(c.Name, destination.OwnersPrefix) {
			claim()
			time.Sleep(5 * time.Second)
		}
		return do()
	})
	go RunIn(writer, RunNow)
	time.Sleep(5 * time.Second)
	_, err := RestoreIn(restorer.Ctx, restorer.Env, []string{Store1, Store2}, time.Time{}, true)
	ExpectErrorText(t, err, "has not written")
	return heir
}

func TestEachFileOfRegisterIsPaddedOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const days = 50
		pads := 0
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if strings.HasSuffix(c.Op, "SetAttrX") {
				pads++
			}
			return do()
		})
		_, err := RunIn(p, func(_ context.Context, a *Archive) (Report, error) {
			r, err := a.Destinations.Register("new")
			for day := 0; day < days && err == nil; day++ {
				date := time.Now().AddDate(0, 0, day).Format("20060102")
				err = r.Put(date+"-000000-000000-aaaaaaaaaa", destination.Record{})
			}
			return Report{}, err
		})
		if want := days + 1; err != nil || pads != want { // the leads have a file too
			t.Errorf("%d files take %d calls: %v", want, pads, err)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/simtest"
)

// takingOver is `init --take-over`, with or without --abandon.
func takingOver(abandon bool) command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		_, err := initRequest{takeOver: true, abandon: abandon}.run(ctx, a.env)
		return Report{}, err
	}
}

// snapshot copies both devices. The result mounts that copy, with the same destinations.
func (h *host) snapshot() func() *host {
	h.Sync()
	synctest.Wait()
	boot := h.vol.Snapshot()
	return func() *host { return newHost(h.t, h.site, "copy of "+h.Name, boot()) }
}

// expectRefused runs commands that must fail with a text, and must change no destination.
func (h *host) expectRefused(text string, commands ...command) {
	h.t.Helper()
	keys := func() []string { return append(h.site.Store(store1).Keys(""), h.site.Store(store2).Keys("")...) }
	before := keys()
	for i, c := range commands {
		if err := failureOf(h.try(c)); !strings.Contains(fmt.Sprint(err), text) || !slices.Equal(keys(), before) {
			h.t.Fatalf("command %d returns %v, want %q; the keys %q were %q", i+1, err, text, keys(), before)
		}
	}
}

// rollBack returns a volume that was rolled back from ransomware, and a time before that struck.
func (w *world) rollBack(withDump bool) (*host, time.Time) {
	for _, name := range []string{"home/thesis", "home/early", "home/sub/kept"} {
		w.writeText(name, "good")
	}
	w.run(runNow)
	w.Remove("home/early")
	mount := w.snapshot()
	w.moment()
	w.writeText("home/thesis", "more") // of the same size as the next version of the rolled-back volume
	w.writeText("home/new/honest", "work")
	w.run(runNow)
	at := w.moment()
	w.writeText("home/thesis", "encrypted")
	for range 50 {
		w.writeText("ransom", "pay")
		w.Sync()
	}
	if w.run(runNow); withDump {
		w.run(task("dump"))
	}
	w.vol.Close()
	return mount(), at
}

func TestRollback(t *testing.T) {
	for _, withDump := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			h, at := w.rollBack(withDump)
			h.expectFaults("archive_diverged*copy1", "archive_diverged*copy2", "archive_no_agent")
			h.writeText("home/later", "on the volume") // these reuse the numbers of abandoned inodes
			h.writeText("home/thesis", "next")
			h.expectRefused("has not written", runNow, task("dump"), release("home/sub"))
			h.expectRefused(`3 with 16 bytes`, takingOver(false))
			h.run(takingOver(true), runNow)
			h.expectFaults("archive_no_agent")
			for _, from := range []string{store1, store2} {
				restored := h.restore(false, from)
				restored.expectTexts("home/thesis", "next", "home/later", "on the volume")
				restored.expectNames("home", "later sub thesis")
			}

			h.Rename("home/sub", "home/renamed")
			h.run(undelete("home"), undeleteAt("home/thesis", at, "old"))
			h.expectNames("home", "early later new renamed thesis")
			h.expectTexts("home/early", "good", "home/new/honest", "work", "home/thesis", "next", "old/thesis", "more")
			var list []*Version
			if h.run(versions("home/thesis", &list)); len(list) != 4 {
				t.Fatalf("the versions are %v", list)
			}
			for i, want := range []string{"good", "more", "encrypted", "next"} {
				h.run(undeleteAt("home/thesis", list[i].Time, want))
				h.expectTexts(want+"/thesis", want)
			}
		})
	}
}

func TestAbandonedFilesStayForKeepDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		h, _ := w.rollBack(true)
		h.keepDeletedFor("10m")
		time.Sleep(11 * time.Minute) // the time counts from the take-over
		h.run(takingOver(true))
		time.Sleep(9 * time.Minute)
		h.run(task("repack"), undelete("home/new"))
		time.Sleep(2 * time.Minute)
		h.run(task("repack"), task("drill"))
		h.expectTexts("home/new/honest", "work", "home/thesis", "good")
		if _, err := h.try(undelete("ransom")); err == nil || storeHolds(w.store1, []byte("encrypted")) {
			t.Errorf("the abandoned files stay: %v", err)
		}
	})
}

// The lost future has deleted the only object of a file that the volume still has.
func TestRollbackBehindRepack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "online")
		w.run(runNow)
		mount := w.snapshot()
		w.Remove("f")
		w.keepDeletedFor("0")
		w.run(task("repack"))
		h := mount()
		h.run(takingOver(true))
		h.expectFaults("archive_no_agent", "archive_dump_overdue")
		h.expectFailure(runNow, "have to be made again")
		h.run(runNow)
		h.restore(false, store1).expectTexts("f", "online")
	})
}

// An idle agent notices a clone, and goes on by itself once the clone is shut out.
func TestAgentBesideClone(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.copyAtOnce()
		w.writeText("f", "data")
		w.run(runNow)
		clone := w.snapshot()()
		agent := w.startAgent()
		w.awaitFaults(10 * time.Second)
		clone.run(task("dump"))
		w.awaitFaults(2*destination.AuditPause, "archive_diverged", "archive_diverged")
		w.writeText("g", "later")
		time.Sleep(time.Minute)
		w.expectState(Pending, "g")
		w.run(takingOver(false)) // a dump without news needs no flag
		w.awaitFaults(10 * time.Second)
		w.await("the copies", 20*time.Second, func() bool { return w.ls("g").State == Releasable.String() })
		if err := agent.stop(); err != nil { // its objects must not count as those of the clone
			t.Fatal(err)
		}
		clone.expectRefused("belongs to volume", task("repack"), release("f"))
		w.restore(false, store2).expectTexts("g", "later")
	})
}

// Health must not go on asking for a take-over that has succeeded.
func TestAgentOfTrialNoticesTakeOver(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.copyAtOnce()
		w.writeText("f", "data")
		w.run(runNow)
		trial := w.restore(false, store1, store2)
		trial.startAgent()
		trial.writeText("g", "later")
		time.Sleep(70 * time.Second)
		trial.expectFault("belongs to volume")
		trial.run(takingOver(false), runNow)
		trial.awaitFaults(taskPoll + time.Second)
	})
}

func TestStaleTakeOver(t *testing.T) {
	for name, change := range map[string]func(*world){
		`"dir/new"`:     func(w *world) { w.writeText("dir/new", "work") },
		"later changes": func(w *world) { w.Chmod("dir/old", 0o600) },
	} {
		simulate(t, func(t *testing.T, w *world) {
			w.writeText("dir/old", "old")
			w.run(runNow)
			trial := w.restore(false, store1, store2)
			change(w)
			w.run(runNow)
			trial.expectRefused(name, takingOver(false))
			trial.run(takingOver(true), runNow, task("repack"))
			if trial.expectFaults("archive_no_agent"); w.Exists("dir/new") {
				trial.run(undelete("dir"))
				trial.expectTexts("dir/new", "work")
			}
			w.expectFaults("archive_diverged*belongs to", "archive_diverged", "archive_no_agent")
		})
	}
}

func TestTakeOverOfUnreadDestination(t *testing.T) {
	for _, isAhead := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			w.writeText("dir/old", "old")
			w.Symlink("old", "dir/link")
			w.run(runNow)
			w.Rename("dir", "moved")
			if w.run(runNow); isAhead {
				w.store1.Set(simtest.Condition{Down: true})
				w.writeText("moved/old", "newer")
				w.expectFailure(runNow, "refused")
				w.store1.Set(simtest.Condition{})
			}
			h := w.restore(true, store1)
			if isAhead {
				h.expectRefused(`"moved/old"`, takingOver(false))
			}
			h.run(takingOver(isAhead), runNow)
			h.expectFaults("archive_no_agent")
		})
	}
}

func TestRollbackToTheTimeBeforeInit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bareWorld(t)
		mount := w.snapshot()
		if err := w.tryInit(false, store1, store2); err != nil {
			t.Fatal(err)
		}
		w.writeText("f", "data")
		w.run(runNow)
		expectErrorText(t, mount().tryInit(false, store1, store2), `such as "f"`)
	})
}

// A volume that has lost its state continues its generation, and notices later strangers.
func TestGenerationOutlastsStateDirectory(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		h, _ := w.rollBack(true)
		h.run(takingOver(true))
		h.loseState()
		if err := h.tryInit(false, store1); err != nil {
			t.Fatal(err)
		}
		h.run(runNow, task("drill"))
		h.snapshot()().run(task("dump"))
		h.expectRefused("has not written", task("repack"))
	})
}

// Release 0.4 announces nothing, but a dump from a lost future betrays itself.
func TestUnannouncedDump(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.run(runNow)
		text := w.store1.Bytes(lastKey(w.store1, destination.DumpsPrefix, destination.SummarySuffix))
		w.store1.SetBytes(destination.SummaryKey("19990101-000000-000000-aaaaaaaaaa"), text)
		w.run(task("dump"))
		ahead := destination.SummaryKey("19990101-000000-000000-bbbbbbbbbb")
		w.store1.SetBytes(ahead, bytes.Replace(text, []byte(`"seq":`), []byte(`"seq":1000`), 1))
		w.expectRefused(ahead, runNow, release("f"))
		w.store1.Remove(ahead)
		w.run(release("f"))
		w.expectFaults("archive_no_agent")
	})
}

// restoreBeside restores into a new volume, and calls fn before that first writes a key with a
// prefix.
func (w *world) restoreBeside(prefix string, fn func()) (*host, error) {
	heir := w.emptyVolume("heir")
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
	_, err := restoreVolume(p.Ctx, p.Env, []string{store1, store2}, time.Time{}, true)
	return heir, err
}

// The old volume copies a file while a restore writes its dump. It must stay the owner, or the next
// restore would lack that file. The dump of the refused take-over does not disturb it.
func TestTakeOverIsOvertaken(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("old", "old")
		w.run(runNow)
		_, err := w.restoreBeside(destination.DumpsPrefix, func() {
			time.Sleep(time.Second)
			w.writeText("new", "new")
			w.run(runNow)
		})
		expectErrorText(t, err, "nothing is taken over")
		w.expectFaults("archive_no_agent")
		w.writeText("later", "later")
		w.Remove("old")
		w.run(runNow, release("new"), undelete("old"), runNow, task("drill"))
		w.restore(true, store1, store2).expectTexts("old", "old", "new", "new", "later", "later")
	})
}

// A take-over pauses before its claim. A repack of the old volume must leave its dump alone, and
// the new owner must notice the dump of that repack.
func TestRepackBeforeClaim(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.keepDeletedFor("0")
		w.run(runNow)
		heir, err := w.restoreBeside(destination.OwnersPrefix, func() { w.run(task("repack")) })
		expectErrorText(t, err, "has not written")
		heir.restore(false, store1).expectTexts("f", "data")
	})
}

// removeFiles is `find DIR -type f -delete` for the files that are chosen by their size.
func (h *host) removeFiles(dir string, isChosen func(size int64) bool) {
	for _, name := range h.List(dir) {
		name = dir + "/" + name
		if st := h.Stat(name); st.Type() == syscall.S_IFDIR {
			h.removeFiles(name, isChosen)
		} else if isChosen(st.Size) {
			h.Remove(name)
		}
	}
}

// The register survives, so the volume goes on, and still notices a clone.
func TestCleanupOfEmptyFiles(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		isEmpty := func(size int64) bool { return size == 0 }
		w.writeText("f", "data")
		w.run(runNow)
		agent := w.startAgent()
		w.writeText("queued", "waits for its age")
		time.Sleep(time.Minute)
		w.removeFiles(".", isEmpty)
		w.await("the copies", 15*time.Minute, func() bool { return w.ls("queued").State == Releasable.String() })
		w.awaitFaults(time.Minute)
		if err := agent.stop(); err != nil {
			t.Fatal(err)
		}
		w.snapshot()().run(task("dump"))
		w.removeFiles(".", isEmpty)
		w.expectRefused("has not written", runNow, release("f"))
	})
}

// Release 0.5 has left the files of a register empty, so a cleanup takes them all.
func TestEmptiedRegister(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.run(runNow)
		w.removeFiles(container.Dir+"/"+destination.RegisterPrefix+"copy1", func(int64) bool { return true })
		w.expectFaults("archive_no_agent")
		w.writeText("g", "later")
		w.run(runNow, release("."))
		w.restore(false, store1).expectTexts("f", "data", "g", "later")
		w.snapshot()().run(task("dump"))
		w.expectFaults("archive_diverged*copy1", "archive_diverged*copy2", "archive_no_agent")
	})
}

// An object of the old volume arrives after the last listing, so a take-over gets only the first
// destination. The manual names two remedies.
func TestPartialTakeOver(t *testing.T) {
	for name, remedy := range map[string]func(heir *host) *host{
		"restore": func(heir *host) *host {
			h := heir.restore(true, store2)
			h.run(takingOver(true))
			return h
		},
		"abandon": func(heir *host) *host {
			heir.run(takingOver(true), undelete("new"))
			return heir
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				h := remedy(w.takeOverPartly(t))
				h.run(runNow)
				h.expectFaults("archive_no_agent")
				for _, from := range [][]string{{store1}, {store2}, {store1, store2}} {
					h.restore(false, from...).expectTexts("old", "old", "new", "new")
				}
			})
		})
	}
}

// takeOverPartly holds the objects of the file "new" back until a restore claims a destination.
func (w *world) takeOverPartly(t *testing.T) (heir *host) {
	w.writeText("old", "old")
	w.run(runNow)
	w.writeText("new", "new")
	heir = w.emptyVolume("heir")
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
	go runIn(writer, runNow)
	time.Sleep(5 * time.Second)
	_, err := restoreVolume(restorer.Ctx, restorer.Env, []string{store1, store2}, time.Time{}, true)
	expectErrorText(t, err, "has not written")
	return heir
}

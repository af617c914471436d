// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/internal/test/testvolume"
	"scoutfs/volume"
)

// TestEachWaiterWithEachOutcome: the writers hold the kernel's lock of the inode while they wait.
func TestEachWaiterWithEachOutcome(t *testing.T) {
	waiters := map[string]func(u simtest.User, name string){
		"read":     func(u simtest.User, name string) { u.Read(name) },
		"append":   func(u simtest.User, name string) { u.Append(name, []byte("more")) },
		"write":    func(u simtest.User, name string) { u.WriteAt(name, []byte("more"), 500) },
		"truncate": func(u simtest.User, name string) { u.Truncate(name, 600) },
	}
	both := func(w *world, c simtest.Condition) { w.store1.Set(c); w.store2.Set(c) }
	for name, outcome := range map[string]struct {
		prepare func(w *world, data []byte)
		want    error
	}{
		"good":       {func(*world, []byte) {}, nil},
		"first lost": {func(w *world, data []byte) { w.store1.Rot(data) }, nil},
		"all lost":   {func(w *world, data []byte) { w.store1.Rot(data); w.store2.Rot(data) }, syscall.EIO},
		"cold":       {func(w *world, _ []byte) { both(w, simtest.Condition{Cold: 30 * time.Second}) }, nil},
		"refused": {func(w *world, _ []byte) { w.EditPolicy("on_access = true", "on_access = false") },
			syscall.ENODATA},
		"away": {func(w *world, _ []byte) {
			both(w, simtest.Condition{Down: true})
			time.AfterFunc(3*time.Second, func() { both(w, simtest.Condition{}) })
		}, nil},
		"asleep, and the second lost": {func(w *world, data []byte) {
			w.store2.Rot(data)
			w.store1.Set(simtest.Condition{Hung: true})
			time.AfterFunc(40*time.Second, func() { w.store1.Set(simtest.Condition{}) })
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				for name := range waiters {
					w.Write(name, contents(name, 1000))
				}
				w.run(runNow, release("."))
				results := make(map[string]<-chan error)
				for name, wait := range waiters {
					outcome.prepare(w, contents(name, 1000))
					results[name] = w.Go(func(u simtest.User) { wait(u, name) })
					if outcome.want == syscall.ENODATA {
						outcome.prepare = func(*world, []byte) {}
					}
				}
				w.startAgent()
				for name, result := range results {
					if err := <-result; !errors.Is(err, outcome.want) {
						t.Errorf("%s: %v, want %v", name, err, outcome.want)
					} else if err == nil && string(w.ReadAt(name, 0, 500)) != string(contents(name, 500)) {
						t.Errorf("%s has other bytes", name)
					}
				}
			})
		})
	}
}

// TestAnotherDiskDamagesNoCopy: the objects that the disk of another destination lacks are not
// lost.
func TestAnotherDiskDamagesNoCopy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, name := range []string{"first", "second"} {
			w.Write(name, contents(name, 100))
		}
		w.run(runNow, release("."))
		w.startAgent()
		w.Read("first")
		for _, key := range w.store1.Keys("") {
			w.store1.Remove(key)
		}
		w.expectData("second", contents("second", 100))
		if got := w.goodCopies("second"); got != "copy1 copy2" {
			t.Errorf("good copies: %s", got)
		}
	})
}

// TestRecallBesideRepack: a recall has chosen its copies when repacks move them and delete their
// objects.
func TestRecallBesideRepack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.Write("f", contents("f", 100))
		w.Write("ballast", contents("ballast", 100_000))
		w.run(runNow, release("f"))
		w.Remove("ballast")
		old := destination.ObjectKey(w.ls("f").Copies[0].Object)
		p, chosen, resume := w.Process(), make(chan struct{}), make(chan struct{})
		arrive := sync.OnceFunc(func() { close(chosen) })
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && c.Name == old {
				arrive()
				<-resume
			}
			return do()
		})
		w.startAgentIn(p)
		read := w.Go(func(u simtest.User) { u.Read("f") })
		<-chosen
		for i := 0; w.store1.Bytes(old) != nil && i < 4; i++ {
			time.Sleep(time.Second)
			w.run(task("repack"))
		}
		close(resume)
		if err := <-read; err != nil || w.store1.Bytes(old) != nil {
			t.Fatalf("the read returns %v, or the object is still there", err)
		}
		w.expectData("f", contents("f", 100))
	})
}

func TestCtimeStays(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("small", contents("small", 100))
		w.WriteAt("large", contents("large", 100), 5<<20)
		before := [2]any{w.Stat("small").Stat, w.Stat("large").Stat}
		for _, c := range []command{runNow, release("."), stage("."), task("verify"), runNow} {
			time.Sleep(time.Second)
			w.run(c)
			if before != [2]any{w.Stat("small").Stat, w.Stat("large").Stat} {
				t.Fatalf("%+v has become %+v and %+v", before, w.Stat("small"), w.Stat("large"))
			}
		}
	})
}

func TestRecallIsChargedToOwner(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const size = 4<<20 + 1 // it needs a temporary file
		w.EditPolicy("by = []", `by = ["user"]`)
		w.As(7, 7).Write("within", contents("f", size))
		w.As(7, 7).Write("beyond", contents("f", 1<<20))
		w.Write("root", contents("root", 6<<20))
		w.run(runNow, release("within"), release("beyond"))
		w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
			return v.AddQuotaRule(c, format.QuotaRule{
				NameVal: [3]uint64{7701, 2}, NameSource: [3]uint8{2: 2}, Limit: 5 << 20, Prio: 1,
				Op: format.QuotaOpData,
			})
		})
		time.Sleep(30 * time.Second)
		if err := w.Try(func(u simtest.User) { u.Append("root", []byte("x")) }); !errors.Is(err, syscall.EDQUOT) {
			t.Fatalf("root is not over its quota: %v", err)
		}
		w.startAgent()
		w.expectData("within", contents("f", size))
		if err := w.Try(func(u simtest.User) { u.Read("beyond") }); !errors.Is(err, syscall.EDQUOT) {
			t.Errorf("a recall beyond the quota: %v", err)
		}
	})
}

func TestVerifyBeforeRelease(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("verify_before_release = \"1d\"\ncopies = [{ to = \"copy1\" }]")
		for _, name := range []string{"fresh", "stale", "good"} {
			w.Write(name, contents(name, 100))
		}
		w.run(runNow)
		w.store1.Rot(contents("fresh", 100))
		w.store1.Rot(contents("stale", 100))
		w.run(release("fresh"))
		w.Mount.JumpClock(25 * time.Hour)
		w.expectFailure(release("stale"), "checksum is wrong")
		w.run(release("good"), runNow, release("stale"), stage("stale"))
		w.expectData("stale", contents("stale", 100))
	})
}

func TestReleaseNeedsTheObject(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 100))
		w.run(runNow)
		w.store2.Remove(destination.ObjectKey(w.ls("f").Copies[1].Object))
		w.expectFailure(release("f"), "gone or too short")
		w.run(runNow, release("f"))
	})
}

// TestWatermark: the file that was read on another mount stays, and so does one that was just
// recalled.
func TestWatermark(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
		for name, size := range map[string]int{"read": 900_000, "recalled": 800_000, "idle": 700_000} {
			w.Write(name, contents(name, size))
			w.Touch(name, w.Mount.Now().AddDate(-1, 0, 0))
		}
		w.run(runNow, release("recalled"))
		time.Sleep(11 * time.Minute)
		w.run(stage("recalled"))
		second := w.another("second")
		second.Do("read", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			c.Atime = volume.AtimeRelative
			_, err := v.Read(c, ino, 0, make([]byte, 1))
			return err
		})
		time.Sleep(2 * time.Minute)
		w.run(func(ctx context.Context, a *Archive) (Report, error) { return reported(a.releaser.Free(ctx, 1)) })
		w.expectState(Released, "idle")
		w.expectState(Releasable, "read", "recalled")
		w.EditPolicy("high = 85", "high = 0", "low = 80", "low = 0")
		w.run(runOnce)
		w.expectState(Released, "read")
		w.expectState(Releasable, "recalled")
	})
}

// TestRecallCountsAsUse: files of long ago that were staged stay online, and those of last week go.
// The view shows the recall only after a commit.
func TestRecallCountsAsUse(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Hour} {
		simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
			w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
			staged, used := []string{"old/a", "old/b"}, []string{"used/a", "used/b", "used/c"}
			for days, names := range map[int][]string{2000: staged, 7: used} {
				for _, name := range names {
					w.Write(name, contents(name, 100_000))
					w.Touch(name, w.Mount.Now().AddDate(0, 0, -days))
				}
			}
			w.run(runNow, release("old"), stage("old"))
			time.Sleep(pause)
			w.run(func(ctx context.Context, a *Archive) (Report, error) {
				return reported(a.releaser.Free(ctx, 300_000))
			})
			w.expectState(Released, used...)
			w.expectState(Releasable, staged...)
		})
	}
}

// TestFullVolume: a recall and a writer that may wait get the space of other files.
func TestFullVolume(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *world) {
		data := contents("data", 1<<20)
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		w.EditPolicy("high = 85", "high = 100", "low = 80", "low = 100", `min_age = "10m"`, `min_age = "0"`)
		for i := range 6 {
			w.Write(fmt.Sprint("f", i), data)
		}
		w.run(runNow, release("f0"))
		w.Write("filler", nil)
		fill := func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.Fallocate(c, ino, 1, 0, 64<<20)
		}
		if err := w.Try(func(u simtest.User) { u.Do("filler", fill) }); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the volume is not full: %v", err)
		}
		w.run(stage("f0"))
		w.expectData("f0", data)
		w.Mount.Tunables.SpaceWait.Store(int64(time.Minute))
		w.startAgent()
		w.Write("new", append(data, data...))
	})
}

func TestRequests(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("name = \"far\"\ncopies = [{ to = \"copy2\" }]")
		for _, name := range []string{"far", "near"} {
			w.Write(name, contents(name, 100))
			w.run(runNow)
			time.Sleep(time.Second) // the names of the objects give the order of the jobs
		}
		w.run(release("."))
		w.store2.Set(simtest.Condition{Hung: true})
		var request string
		w.run(func(ctx context.Context, a *Archive) (Report, error) {
			p, err := a.PlanStage(ctx, []string{mounted(".")})
			if err == nil {
				err = a.Submit(ctx, p)
			}
			request = p.Request
			return p.Report, err
		})
		if s := w.ls("far"); s.Position != 1 {
			t.Errorf("position %d", s.Position)
		}
		w.startAgent()
		w.await("the file of the good destination", 3*time.Second, func() bool { return w.Stat("near").Offline == 0 })
		time.Sleep(time.Second)
		if list := w.status().Requests; len(list) != 1 || list[0].ID != request || list[0].Files != 1 {
			t.Errorf("requests: %+v", list)
		}
		cancel := func(_ context.Context, a *Archive) (Report, error) { return a.Cancel(request) }
		w.run(cancel)
		w.expectFailure(cancel, "there is no request")
	})
}

// TestGrownWhileReleased: fallocate changes the version of an offline file, and its copies stay
// valid.
func TestGrownWhileReleased(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("dense", contents("dense", 5000))
		w.WriteAt("sparse", contents("sparse", 5000), 5<<20)
		w.run(runNow, release("."))
		for _, name := range []string{"dense", "sparse"} {
			size := w.Stat(name).Size
			w.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 0, size, 10_000)
			})
			w.store1.Rot(contents(name, 5000))
			w.expectFailure(task("verify"), "checksum is wrong")
			w.run(runNow, stage(name))
			if got := w.ReadAt(name, size-5000,
				20_000); string(got) != string(contents(name, 5000))+string(make([]byte, 10_000)) {
				t.Errorf("%s has %d other bytes at its end", name, len(got))
			}
			w.Remove(name)
		}
	})
}

// TestLongRecallsDelayNoOtherOwner: each file has an object of its own, and takes 100 s.
func TestLongRecallsDelayNoOtherOwner(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const files, size = 12, 10_000
		w.EditPolicy("files = 50000", "files = 1")
		for i := range files {
			w.As(7, 7).Write(fmt.Sprint("long", i), contents("long", size))
		}
		w.As(8, 8).Write("short", contents("short", 10))
		w.run(runNow, release("."))
		w.store1.Set(simtest.Condition{Bandwidth: size / 100})
		var long []<-chan error
		for i := range files {
			long = append(long, w.Go(func(u simtest.User) { u.Read(fmt.Sprint("long", i)) }))
		}
		w.startAgent()
		time.Sleep(time.Second)
		start := time.Now()
		w.expectData("short", contents("short", 10))
		if took := time.Since(start); took > 50*time.Second {
			t.Errorf("the file of another owner took %v", took)
		}
		w.store1.Set(simtest.Condition{})
		for _, result := range long {
			if err := <-result; err != nil {
				t.Error(err)
			}
		}
	})
}

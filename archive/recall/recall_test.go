// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// TestEachWaiterWithEachOutcome: the writers hold the kernel's lock of the inode while they wait.
func TestEachWaiterWithEachOutcome(t *testing.T) {
	testenv.Slow(t)
	waiters := map[string]func(u simtest.User, name string){
		"read":     func(u simtest.User, name string) { u.Read(name) },
		"append":   func(u simtest.User, name string) { u.Append(name, []byte("more")) },
		"write":    func(u simtest.User, name string) { u.WriteAt(name, []byte("more"), 500) },
		"truncate": func(u simtest.User, name string) { u.Truncate(name, 600) },
	}
	both := func(w *World, c simtest.Condition) { w.Store1.Set(c); w.Store2.Set(c) }
	for name, outcome := range map[string]struct {
		prepare func(w *World, data []byte)
		want    error
	}{
		"good":       {func(*World, []byte) {}, nil},
		"first lost": {func(w *World, data []byte) { w.Store1.Rot(data) }, nil},
		"all lost":   {func(w *World, data []byte) { w.Store1.Rot(data); w.Store2.Rot(data) }, syscall.EIO},
		"cold":       {func(w *World, _ []byte) { both(w, simtest.Condition{Cold: 30 * time.Second}) }, nil},
		"refused": {func(w *World, _ []byte) { w.EditPolicy("on_access = true", "on_access = false") },
			syscall.ENODATA},
		"away": {func(w *World, _ []byte) {
			both(w, simtest.Condition{Down: true})
			time.AfterFunc(3*time.Second, func() { both(w, simtest.Condition{}) })
		}, nil},
		"asleep, and the second lost": {func(w *World, data []byte) {
			w.Store2.Rot(data)
			w.Store1.Set(simtest.Condition{Hung: true})
			time.AfterFunc(40*time.Second, func() { w.Store1.Set(simtest.Condition{}) })
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				for name := range waiters {
					w.Write(name, Contents(name, 1000))
				}
				w.Run(RunNow, Release("."))
				results := make(map[string]<-chan error)
				for name, wait := range waiters {
					outcome.prepare(w, Contents(name, 1000))
					results[name] = w.Go(func(u simtest.User) { wait(u, name) })
					if outcome.want == syscall.ENODATA {
						outcome.prepare = func(*World, []byte) {}
					}
				}
				w.StartAgent()
				for name, result := range results {
					if err := <-result; !errors.Is(err, outcome.want) {
						t.Errorf("%s: %v, want %v", name, err, outcome.want)
					} else if err == nil && string(w.ReadAt(name, 0, 500)) != string(Contents(name, 500)) {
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
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"first", "second"} {
			w.Write(name, Contents(name, 100))
		}
		w.Run(RunNow, Release("."))
		w.StartAgent()
		w.Read("first")
		for _, key := range w.Store1.Keys("") {
			w.Store1.Remove(key)
		}
		w.ExpectData("second", Contents("second", 100))
		if got := w.GoodCopies("second"); got != "copy1 copy2" {
			t.Errorf("good copies: %s", got)
		}
	})
}

// TestRecallBesideRepack: a recall has chosen its copies when repacks move them and delete their
// objects.
func TestRecallBesideRepack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.Write("f", Contents("f", 100))
		w.Write("ballast", Contents("ballast", 100_000))
		w.Run(RunNow, Release("f"))
		w.Remove("ballast")
		old := destination.ObjectKey(w.Ls("f").Copies[0].Object)
		p, chosen, resume := w.Process(), make(chan struct{}), make(chan struct{})
		arrive := sync.OnceFunc(func() { close(chosen) })
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && c.Name == old {
				arrive()
				<-resume
			}
			return do()
		})
		w.StartAgentIn(p)
		read := w.Go(func(u simtest.User) { u.Read("f") })
		<-chosen
		for i := 0; w.Store1.Bytes(old) != nil && i < 4; i++ {
			time.Sleep(time.Second)
			w.Run(Task("repack"))
		}
		close(resume)
		if err := <-read; err != nil || w.Store1.Bytes(old) != nil {
			t.Fatalf("the read returns %v, or the object is still there", err)
		}
		w.ExpectData("f", Contents("f", 100))
	})
}

func TestCtimeStays(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("small", Contents("small", 100))
		w.WriteAt("large", Contents("large", 100), 5<<20)
		before := [2]any{w.Stat("small").Stat, w.Stat("large").Stat}
		for _, c := range []Command{RunNow, Release("."), Stage("."), Task("verify"), RunNow} {
			time.Sleep(time.Second)
			w.Run(c)
			if before != [2]any{w.Stat("small").Stat, w.Stat("large").Stat} {
				t.Fatalf("%+v has become %+v and %+v", before, w.Stat("small"), w.Stat("large"))
			}
		}
	})
}

func TestRecallIsChargedToOwner(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const size = 4<<20 + 1 // it needs a temporary file
		w.EditPolicy("by = []", `by = ["user"]`)
		w.As(7, 7).Write("within", Contents("f", size))
		w.As(7, 7).Write("beyond", Contents("f", 1<<20))
		w.Write("root", Contents("root", 6<<20))
		w.Run(RunNow, Release("within"), Release("beyond"))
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
		w.StartAgent()
		w.ExpectData("within", Contents("f", size))
		if err := w.Try(func(u simtest.User) { u.Read("beyond") }); !errors.Is(err, syscall.EDQUOT) {
			t.Errorf("a recall beyond the quota: %v", err)
		}
	})
}

func TestVerifyBeforeRelease(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("verify_before_release = \"1d\"\ncopies = [{ to = \"copy1\" }]")
		for _, name := range []string{"fresh", "stale", "good"} {
			w.Write(name, Contents(name, 100))
		}
		w.Run(RunNow)
		w.Store1.Rot(Contents("fresh", 100))
		w.Store1.Rot(Contents("stale", 100))
		w.Run(Release("fresh"))
		w.Mount.JumpClock(25 * time.Hour)
		w.ExpectFailure(Release("stale"), "checksum is wrong")
		w.Run(Release("good"), RunNow, Release("stale"), Stage("stale"))
		w.ExpectData("stale", Contents("stale", 100))
	})
}

func TestReleaseNeedsTheObject(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 100))
		w.Run(RunNow)
		w.Store2.Remove(destination.ObjectKey(w.Ls("f").Copies[1].Object))
		w.ExpectFailure(Release("f"), "gone or too short")
		w.Run(RunNow, Release("f"))
	})
}

// TestWatermark: the file that was read on another mount stays, and so does one that was just
// recalled.
func TestWatermark(t *testing.T) {
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		for name, size := range map[string]int{"read": 900_000, "recalled": 800_000, "idle": 700_000} {
			w.Write(name, Contents(name, size))
			w.Touch(name, w.Mount.Now().AddDate(-1, 0, 0))
		}
		w.Run(RunNow, Release("recalled"))
		time.Sleep(11 * time.Minute)
		w.Run(Stage("recalled"))
		second := w.Another("second")
		second.Do("read", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			c.Atime = volume.AtimeRelative
			_, err := v.Read(c, ino, 0, make([]byte, 1))
			return err
		})
		time.Sleep(2 * time.Minute)
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Releaser.Free(ctx, 1)
		})
		w.ExpectState(Released, "idle")
		w.ExpectState(Releasable, "read", "recalled")
		w.EditPolicy("high = 85", "high = 0", "low = 80", "low = 0")
		w.Run(RunOnce)
		w.ExpectState(Released, "read")
		w.ExpectState(Releasable, "recalled")
	})
}

// TestRecallCountsAsUse: files of long ago that were staged stay online, and those of last week go.
// The view shows the recall only after a commit.
func TestRecallCountsAsUse(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Hour} {
		SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
			w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
			staged, used := []string{"old/a", "old/b"}, []string{"used/a", "used/b", "used/c"}
			for days, names := range map[int][]string{2000: staged, 7: used} {
				for _, name := range names {
					w.Write(name, Contents(name, 100_000))
					w.Touch(name, w.Mount.Now().AddDate(0, 0, -days))
				}
			}
			w.Run(RunNow, Release("old"), Stage("old"))
			time.Sleep(pause)
			w.Run(func(ctx context.Context, a *Archive) (Report, error) {
				return a.Releaser.Free(ctx, 300_000)
			})
			w.ExpectState(Released, used...)
			w.ExpectState(Releasable, staged...)
		})
	}
}

// TestFullVolume: a recall and a writer that may wait get the space of other files.
func TestFullVolume(t *testing.T) {
	SimulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *World) {
		data := Contents("data", 1<<20)
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		w.EditPolicy("high = 85", "high = 100", "low = 80", "low = 100", `min_age = "10m"`, `min_age = "0"`)
		for i := range 6 {
			w.Write(fmt.Sprint("f", i), data)
		}
		w.Run(RunNow, Release("f0"))
		w.Write("filler", nil)
		fill := func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.Fallocate(c, ino, 1, 0, 64<<20)
		}
		if err := w.Try(func(u simtest.User) { u.Do("filler", fill) }); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the volume is not full: %v", err)
		}
		w.Run(Stage("f0"))
		w.ExpectData("f0", data)
		w.Mount.Tunables.SpaceWait.Store(int64(time.Minute))
		w.StartAgent()
		w.Write("new", append(data, data...))
	})
}

// TestRecallTakesYoungFiles: min_age does not hold while a recall waits for space. But a request
// does not push out its own files.
func TestRecallTakesYoungFiles(t *testing.T) {
	for _, way := range Cases([]string{"read", "stage"}) {
		SimulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *World) {
			data := Contents("data", 1<<20)
			w.Mount.Tunables.DataPreallocBlocks.Store(1)
			w.EditPolicy("high = 85", "high = 100", "low = 80", "low = 100")
			for _, name := range []string{"f", "d/a", "d/b", "d/c"} {
				w.Write(name, data)
			}
			w.Write("young", append(data, data[:1<<19]...))
			w.Run(RunNow, Release("f"), Release("d"))
			w.Write("filler", nil)
			fill := func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 1, 0, 64<<20)
			}
			if err := w.Try(func(u simtest.User) { u.Do("filler", fill) }); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("the volume is not full: %v", err)
			}
			if way == "read" {
				w.StartAgent()
			} else {
				w.Run(Stage("f"))
			}
			w.ExpectData("f", data)
			w.ExpectState(Released, "young")
			if way == "stage" {
				time.Sleep(2 * time.Second)
				w.ExpectFailure(Stage("d"), "no space")
			}
		})
	}
}

// TestRecallReadsACopyForRoom: that read must not wait for the stream of the recall.
func TestRecallReadsACopyForRoom(t *testing.T) {
	testenv.Slow(t)
	SimulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Store1.Set(Bucket)
		w.SetStreams(1)
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		w.EditPolicy("high = 85", "high = 100", "low = 80", "low = 100")
		data := Contents("f", 9<<20)
		w.Write("f", data)
		w.Write("old", Contents("old", 12<<20))
		w.Run(RunNow, Release("f"))
		w.Write("filler", nil)
		_ = w.Try(func(u simtest.User) {
			u.Do("filler", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 1, 0, 64<<20)
			})
		})
		w.Mount.JumpClock(48 * time.Hour)
		w.Run(Stage("f"))
		w.ExpectData("f", data)
		w.ExpectState(Released, "old")
	})
}

func TestRequests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("name = \"far\"\ncopies = [{ to = \"copy2\" }]")
		for _, name := range []string{"far", "near"} {
			w.Write(name, Contents(name, 100))
			w.Run(RunNow)
			time.Sleep(time.Second) // the names of the objects give the order of the jobs
		}
		w.Run(Release("."))
		w.Store2.Set(simtest.Condition{Hung: true})
		var request string
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			p, err := a.PlanStage(ctx, []string{Mounted(".")})
			if err == nil {
				err = a.Submit(ctx, p)
			}
			request = p.Request
			return p.Report, err
		})
		if s := w.Ls("far"); s.Position != 1 {
			t.Errorf("position %d", s.Position)
		}
		w.StartAgent()
		w.Await("the file of the good destination", 3*time.Second, func() bool { return w.Stat("near").Offline == 0 })
		time.Sleep(time.Second)
		if list := w.Status().Requests; len(list) != 1 || list[0].ID != request || list[0].Files != 1 {
			t.Errorf("requests: %+v", list)
		}
		cancel := func(_ context.Context, a *Archive) (Report, error) { return a.Cancel(request) }
		w.Run(cancel)
		w.ExpectFailure(cancel, "there is no request")
	})
}

// TestGrownWhileReleased: fallocate changes the version of an offline file, and its copies stay
// valid.
func TestGrownWhileReleased(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("dense", Contents("dense", 5000))
		w.WriteAt("sparse", Contents("sparse", 5000), 5<<20)
		w.Run(RunNow, Release("."))
		for _, name := range []string{"dense", "sparse"} {
			size := w.Stat(name).Size
			w.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 0, size, 10_000)
			})
			w.Store1.Rot(Contents(name, 5000))
			w.ExpectFailure(Task("verify"), "checksum is wrong")
			w.Run(RunNow, Stage(name))
			if got := w.ReadAt(name, size-5000,
				20_000); string(got) != string(Contents(name, 5000))+string(make([]byte, 10_000)) {
				t.Errorf("%s has %d other bytes at its end", name, len(got))
			}
			w.Remove(name)
		}
	})
}

// TestLongRecallsDelayNoOtherOwner: each file has an object of its own, and takes 100 s.
func TestLongRecallsDelayNoOtherOwner(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const files, size = 12, 10_000
		w.EditPolicy("files = 50000", "files = 1")
		for i := range files {
			w.As(7, 7).Write(fmt.Sprint("long", i), Contents("long", size))
		}
		w.As(8, 8).Write("short", Contents("short", 10))
		w.Run(RunNow, Release("."))
		w.Store1.Set(simtest.Condition{Bandwidth: size / 100})
		var long []<-chan error
		for i := range files {
			long = append(long, w.Go(func(u simtest.User) { u.Read(fmt.Sprint("long", i)) }))
		}
		w.StartAgent()
		time.Sleep(time.Second)
		start := time.Now()
		w.ExpectData("short", Contents("short", 10))
		if took := time.Since(start); took > 50*time.Second {
			t.Errorf("the file of another owner took %v", took)
		}
		w.Store1.Set(simtest.Condition{})
		for _, result := range long {
			if err := <-result; err != nil {
				t.Error(err)
			}
		}
	})
}

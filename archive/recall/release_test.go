// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// ways are the ways to release. Each gets a file of its name, in an object of its own.
var ways = []string{"ioctl", "dry-run", "command", "user", "agent"}

const (
	fileSize = 3000
	owner    = 7
)

// layouts are the columns of [outcomes]. Each runs before the files are written.
var layouts = []struct {
	name string
	set  func(*World)
}{
	{"one disk", OneCopy},
	{"two directories of one disk", func(w *World) { w.Site.SetFileSystem(env.FileSystem{ID: "sda"}, Store1, Store2) }},
	{"two disks", func(*World) {}},
	{"a disk and a cold bucket", func(w *World) { w.Store2.Set(ColdBucket) }},
	{"a cold bucket", func(w *World) { OneCopy(w); w.Store1.Set(ColdBucket) }},
}

// outcomes says for each layout what a release does when the copies were verified just now, and
// when that was two days ago. The number is how many copies it reads, and K keeps the file online.
var outcomes = []struct {
	accident     string
	happen       func(*trial)
	fresh, stale string
}{
	{"none", func(*trial) {}, "0 0 0 0 0", "1 1 0 0 0"},
	{"the file changes", (*trial).change, "K0 K0 K0 K0 K0", "K0 K0 K0 K0 K0"},
	{"the first copy rots", (*trial).rotCopy, "0 0 0 0 0", "K1 K1 0 0 0"},
	{"the first object is lost", (*trial).loseObject, "K0 K0 K0 K0 K0", "K0 K0 K0 K0 K0"},
	{"the first destination is in memory", (*trial).moveToMemory, "K0 K0 K0 K0 K0", "K0 K0 K0 K0 K0"},
	{"a verification meets an outage", (*trial).verifyInOutage, "1 1 1 1 K0", "1 1 1 1 K0"},
	{"the server breaks off each read", (*trial).breakReads, "K1 K1 K1 K1 K0", "K1 K1 K1 K1 K0"},
	{"the online data is damaged", (*trial).damage, "1 1 1 1 K1", "1 1 1 1 K1"},
	{"the data and a copy are damaged", (*trial).damageBoth, "K1 K1 K1 K1 K1", "K1 K1 K1 K1 K1"},
	{"the data device is erased", (*trial).eraseDevice, "0 0 0 0 0", "0 0 0 0 0"},
	{"that loss is noticed", (*trial).noticeLoss, "0 0 0 0 0", "0 0 0 0 0"},
}

// trial is one cell of [outcomes].
type trial struct {
	*World
	isReadBroken bool
	isMarked     bool // the files are marked as damaged
	isHidden     bool // only a look at the objects or at the device shows the accident
}

func eachFile(fn func(name string)) {
	for _, name := range ways {
		fn(name)
	}
}

func (x *trial) change()  { eachFile(func(name string) { x.Append(name, []byte("more")) }) }
func (x *trial) rotCopy() { eachFile(func(name string) { x.Store1.Rot(Contents(name, fileSize)) }) }

func (x *trial) loseObject() {
	eachFile(func(name string) { x.Store1.Remove(destination.ObjectKey(x.Ls(name).Copies[0].Object)) })
	x.isHidden = true
}

func (x *trial) moveToMemory() {
	x.Site.SetFileSystem(env.FileSystem{ID: "tmpfs", IsInMemory: true}, Store1)
	x.ExpectFailure(Task("dump"), "is in memory")
}

func (x *trial) verifyInOutage() {
	p := x.Hooked(func(c simtest.Call, do func() error) error {
		if c.Store == Store1 {
			return syscall.ECONNREFUSED
		}
		return do()
	})
	if FailureOf(RunIn(p, Task("verify"))) == nil {
		x.T.Fatal("verify succeeds in an outage")
	}
}

func (x *trial) breakReads() {
	x.verifyInOutage()
	x.isReadBroken = true
}

func (x *trial) damage() {
	eachFile(func(name string) {
		x.Rot(name, 10)
		x.SetXattr(name, format.DamageName, format.Damage{Version: x.Ls(name).Version}.String())
	})
	x.isMarked = true
}

func (x *trial) damageBoth() {
	x.rotCopy()
	x.damage()
}

func (x *trial) eraseDevice() {
	x.WriteAt(WitnessPath, make([]byte, 4096), 0)
	x.isHidden = true
}

func (x *trial) noticeLoss() {
	x.WriteAt(WitnessPath, make([]byte, 4096), 0)
	x.Run(func(ctx context.Context, a *Archive) (Report, error) {
		return Report{}, a.As(ctx, "test", func(s *Parts) error { return s.Tasks.NoticeLoss(ctx) })
	})
	x.isMarked = true
}

// countReads runs a command, and returns how many requests for objects the stores have seen.
func (x *trial) countReads(c Command) int64 {
	var reads atomic.Int64
	p := x.Hooked(func(c simtest.Call, do func() error) error {
		isOfObject := strings.HasPrefix(c.Name, destination.ObjectsPrefix)
		switch {
		case c.Op == "store.Warm":
			x.T.Errorf("a release orders the cold object %s", c.Name)
		case c.Op == "store.Open" && isOfObject:
			reads.Add(1)
		case c.Op == "store.Read" && isOfObject && x.isReadBroken && c.Store == Store1:
			return syscall.ECONNRESET
		}
		return do()
	})
	if _, err := RunIn(p, c); err != nil {
		x.T.Fatal(err)
	}
	return reads.Load()
}

// daemonAllows asks the judge as the daemon does for the ioctl.
func daemonAllows(h *Node, name string) bool {
	in := new(view.Inode)
	h.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		a, err := v.Getattr(c, ino)
		in.Ino, in.Inode = ino, a.Inode
		return err
	})
	var xattrs []client.Xattr
	judge := JudgeBy(h.PolicyInForce(), h.Mount.Now())
	for name, value := range h.Xattrs(name) {
		if judge.Wants([]byte(name)) {
			xattrs = append(xattrs, client.Xattr{Name: name, Value: []byte(value)})
		}
	}
	media := h.Xattrs(container.Dir)[state.NotePrefix+destination.MediaNote]
	return judge.MayRelease(in, xattrs, slices.Values([]string{name}), []byte(media))
}

// release returns the outcome of a way that can free data.
func (x *trial) release(way string) string {
	ino := x.Stat(way).Ino
	reads := x.countReads(func(ctx context.Context, a *Archive) (_ Report, err error) {
		switch r := a.Releaser; way {
		case "command":
			return Release(way)(ctx, a)
		case "user":
			_, _, err = r.ReleaseOf(ctx, owner, []format.Ino{ino})
		case "agent":
			_, err = r.ToWatermark(ctx)
		}
		return Report{}, err
	})
	if x.Stat(way).Online > 0 {
		return fmt.Sprint("K", reads)
	}
	return fmt.Sprint(reads)
}

func (x *trial) expect(want string, isCold bool) {
	for _, way := range ways {
		switch way {
		case "ioctl": // it can read nothing, and does not know that an object is cold
			mustAllow := want == "0" && !isCold && !x.isHidden
			mayAllow := want == "0" || x.isHidden
			if got := daemonAllows(x.Node, way); got && !mayAllow || !got && mustAllow {
				x.T.Errorf("the daemon answers %t where the archiver does %s", got, want)
			}
		case "dry-run":
			p := x.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
				return d.Release(ctx, []string{Mounted(way)})
			})
			if (p.Failed == 1) != (want == "K0") || (p.Unchecked == 1) != strings.HasSuffix(want, "1") {
				x.T.Errorf("a dry run gives %+v, want %s", p, want)
			}
		default:
			if way == "agent" && x.isMarked {
				want = "K0"
			}
			if got := x.release(way); got != want {
				x.T.Errorf("the %s gives %s, want %s", way, got, want)
			}
		}
		x.Remove(way) // the agent would take it too
	}
}

// TestEachWayToRelease counts the requests that the stores see.
func TestEachWayToRelease(t *testing.T) {
	testenv.Slow(t)
	for _, row := range outcomes {
		for age, cells := range map[time.Duration]string{0: row.fresh, 48 * time.Hour: row.stale} {
			if age == 0 && testing.Short() {
				continue
			}
			for i, want := range strings.Fields(cells) {
				t.Run(fmt.Sprintf("%s/%s/%v", row.accident, layouts[i].name, age), func(t *testing.T) {
					Simulate(t, func(t *testing.T, w *World) {
						w.EditPolicy("files = 50000", "files = 1", `min_age = "10m"`, `min_age = "0"`)
						layouts[i].set(w)
						eachFile(func(name string) { w.As(owner, owner).Write(name, Contents(name, fileSize)) })
						w.Run(RunNow)
						w.Mount.JumpClock(age)
						x := &trial{World: w}
						row.happen(x)
						w.EditPolicy("high = 85", "high = 0", "low = 80", "low = 0")
						w.Sync()
						x.expect(want, i == len(layouts)-1)
					})
				})
			}
		}
	}
}

// TestOnlyCopyIsReadOnce: the files of one object share a request, and the reading lasts for a day.
// A rotten copy is replaced from the data that has stayed online.
func TestOnlyCopyIsReadOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		for i := range 100 {
			w.Write(fmt.Sprint("d/", i), Contents(fmt.Sprint(i), fileSize))
		}
		w.Run(RunNow)
		w.Mount.JumpClock(100 * 24 * time.Hour)
		w.Store1.Rot(Contents("42", fileSize))
		x := &trial{World: w}
		if reads := x.countReads(Release("d")); reads != 1 {
			t.Errorf("%d requests for one object", reads)
		}
		w.ExpectState(Damaged, "d/42")
		w.Run(BackUpOnly, Stage("d"))
		if reads := x.countReads(Release("d")); reads != 0 {
			t.Errorf("%d requests for copies that were just read", reads)
		}
		w.ExpectState(Released, "d/41", "d/42")
		w.Run(Stage("d"))
		for i := range 100 {
			w.ExpectData(fmt.Sprint("d/", i), Contents(fmt.Sprint(i), fileSize))
		}
	})
}

// TestVerificationAfterAnOutage: the next one lets the copies count again, and fetches no cold one.
func TestVerificationAfterAnOutage(t *testing.T) {
	for _, c := range []simtest.Condition{{}, ColdBucket} {
		Simulate(t, func(t *testing.T, w *World) {
			OneCopy(w)
			w.Store1.Set(c)
			w.Write("f", Contents("f", fileSize))
			w.Run(RunNow)
			x := &trial{World: w}
			x.verifyInOutage()
			w.ExpectState(Releasable, "f")
			x.countReads(Task("verify"))
			if reads := x.countReads(Release("f")); reads != 0 {
				t.Errorf("%d requests", reads)
			}
			w.ExpectState(Released, "f")
		})
	}
}

// TestRecallAfterAnOutage: a recall that reads a whole copy counts as its verification.
func TestRecallAfterAnOutage(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Write("f", Contents("f", fileSize))
		w.Run(RunNow, Release("f"))
		x := &trial{World: w}
		x.verifyInOutage()
		w.Run(Stage("f"))
		if reads := x.countReads(Release("f")); reads != 0 || w.Stat("f").Online > 0 {
			t.Errorf("%d requests, and the file is %s", reads, w.Ls("f").State)
		}
	})
}

// TestReleaseGivesUpAHungDestination: its objects do not each take their time limit.
func TestReleaseGivesUpAHungDestination(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.EditPolicy("files = 50000", "files = 1")
		for i := range 50 {
			w.Write(fmt.Sprint(i), Contents("f", 100))
		}
		w.Run(RunNow)
		w.Mount.JumpClock(48 * time.Hour)
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
				w.Store1.Set(simtest.Condition{Hung: true})
			}
			return do()
		})
		start := time.Now()
		if r, _ := RunIn(p, Release(".")); r.Files != 0 || r.Failed != 50 || time.Since(start) > 6*time.Minute {
			t.Errorf("%+v after %v", r, time.Since(start))
		}
	})
}

// TestDaemonKnowsOfATakeOver: the new owner may delete the objects.
func TestDaemonKnowsOfATakeOver(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", fileSize))
		w.Run(RunNow)
		w.Restore(true, Store1, Store2)
		w.ExpectFailure(Release("f"), "belongs to volume")
		if daemonAllows(w.Node, "f") {
			t.Error("the daemon relies on the destinations of another volume")
		}
	})
}

func TestInitJudgesThePlaces(t *testing.T) {
	const bucket = "s3://bucket/"
	for _, c := range []struct {
		addresses []string
		want      string
	}{
		{[]string{"/sda/a", "/sdb/a"}, ""},
		{[]string{"/sda/a", "/sdb/a", "/sda/b"}, "copy1 and copy3 have the same file system"},
		{[]string{bucket + "a", bucket + "b"}, "copy1 and copy2 have the same bucket"},
		{[]string{bucket + "a", bucket + "a?endpoint=http://other"}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := BareWorld(t)
			w.Site.SetFileSystem(env.FileSystem{ID: "sda"}, "/sda/a", "/sda/b")
			w.Site.SetFileSystem(env.FileSystem{ID: "tmpfs", IsInMemory: true}, "/tmp/a")
			ExpectErrorText(t, w.TryInit(false, c.addresses[0], "/tmp/a"), "/tmp/a is in memory")
			p := w.Process()
			if _, err := Initialize(p.Ctx, p.Env, c.addresses, false); err != nil {
				t.Fatal(err)
			}
			_, notices, err := FaultsIn(t.Context(), w.Process().Env)
			for _, said := range []string{p.Log(), fmt.Sprint(notices)} {
				hasWarned := strings.Contains(said, "count as one")
				if err != nil || !strings.Contains(said, c.want) || hasWarned != (c.want != "") {
					t.Errorf("%q gives %q, %v; want %q", c.addresses, said, err, c.want)
				}
			}
		})
	}
}

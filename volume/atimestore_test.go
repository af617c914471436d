// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// readers are three mounts in fake time that commit only on demand, and ten files of one lock
// group that were last read an hour ago. All mounts hold R on the group.
type readers struct {
	t       *testing.T
	w       *world
	a, b, c *mount
	files   []volume.Attr
	skipped atomic.Int64 // nanoseconds by which the clocks of the mounts are ahead
}

func (r *readers) now() time.Time { return time.Now().Add(time.Duration(r.skipped.Load())) }

// pass lets time pass. Only its last minute runs timers, which would be slow for a whole day.
func (r *readers) pass(d time.Duration) {
	r.skipped.Add(int64(d - time.Minute))
	time.Sleep(time.Minute)
	synctest.Wait()
}

func (r *readers) mount() *mount {
	return r.w.mount(mountOptions{
		txn: func(o *txn.Options) { o.CommitInterval = time.Hour },
		vol: func(o *volume.Options) { o.Now = r.now },
	})
}

func withReaders(t *testing.T, vers uint64, fn func(t *testing.T, r *readers)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, vers)
		r := &readers{t: t, w: w}
		r.a, r.b, r.c = r.mount(), r.mount(), r.mount()
		time.Sleep(time.Second) // the test never runs at the same instant as a batch
		for i := range 10 {
			r.files = append(r.files, r.a.create(t, fmt.Sprint(i), []byte("data")))
		}
		r.seenOn(r.b)
		r.seenOn(r.c)
		r.pass(time.Hour)
		fn(t, r)
		for _, m := range []*mount{r.a, r.b, r.c} {
			if m != nil {
				m.close()
			}
		}
		w.check()
	})
}

// read reads all files with relatime, and returns the time.
func (r *readers) read(m *mount) format.Timespec {
	for _, f := range r.files {
		must[int](r.t)(m.v().Read(&volume.Caller{Atime: volume.AtimeRelative}, f.Ino, 0, make([]byte, 4)))
	}
	return format.TimespecOf(r.now())
}

func (r *readers) seenOn(m *mount) (list []volume.Attr) {
	for _, f := range r.files {
		list = append(list, must[volume.Attr](r.t)(m.v().Getattr(root, f.Ino)))
	}
	return list
}

// want checks that the files have an atime on a mount, and that nothing else has changed.
func (r *readers) want(m *mount, at format.Timespec) {
	r.t.Helper()
	for i, got := range r.seenOn(m) {
		want := r.files[i]
		if want.Atime = at; got != want {
			r.t.Fatalf("the inode is\n%+v, want\n%+v", got, want)
		}
	}
}

// lockCost counts over all mounts.
type lockCost struct{ commits, requests, revocations int }

func (r *readers) total() (sum lockCost) {
	synctest.Wait()
	for _, m := range []*mount{r.a, r.b, r.c} {
		sum.commits += int(m.Engine.Metrics().Commits)
		sum.requests += int(m.Locks.Metrics().GrantRequest)
		sum.revocations += int(m.Locks.Metrics().InvalidateRequest)
	}
	return sum
}

func (r *readers) costs(what string, want lockCost, fn func()) {
	r.t.Helper()
	before := r.total()
	fn()
	got := r.total()
	got = lockCost{got.commits - before.commits, got.requests - before.requests, got.revocations - before.revocations}
	if got != want {
		r.t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

func (m *mount) storeAtimes() { m.v().StoreAtimes(context.Background()) }

func TestAtimesAreStoredInBatches(t *testing.T) {
	for vers := uint64(1); vers <= 2; vers++ {
		withReaders(t, vers, func(t *testing.T, r *readers) {
			var at format.Timespec
			r.costs("reads and an fsync of a file", lockCost{}, func() {
				at = r.read(r.b)
				r.read(r.c)
				ok(t, r.b.v().Fsync(root, r.files[0].Ino))
			})
			r.want(r.a, r.files[0].Atime)
			r.costs("the first reader's sync", lockCost{commits: 1, requests: 1, revocations: 2}, func() {
				r.b.storeAtimes()
				ok(t, r.b.v().Commit(root))
			})
			r.costs("the second reader, which only needs R", lockCost{requests: 1, revocations: 1}, r.c.storeAtimes)
			r.want(r.a, at) // takes W, since this mount has written the files
			r.costs("more reads on the same day, under R", lockCost{requests: 2, revocations: 1}, func() {
				r.pass(time.Hour)
				r.read(r.b)
				r.read(r.c)
				r.pass(time.Hour)
			})
		})
	}
}

// TestAtimesInBackground also shows that a mount which changes nothing notices that a day is over.
func TestAtimesInBackground(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		for range 2 {
			at := r.read(r.b)
			r.costs("a batch", lockCost{requests: 1, revocations: 2}, func() { r.pass(time.Minute) })
			r.want(r.a, at)
			r.want(r.c, at)
			r.pass(24 * time.Hour)
		}
	})
}

func TestAtimesAtUnmount(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		at := r.read(r.b)
		r.b.close()
		r.want(r.a, at)
		r.pass(25 * time.Hour)
		r.b = r.mount()
		at = r.read(r.b) // the mount's first call
		r.b.close()
		r.b = nil
		r.want(r.a, at)
	})
}

func TestAtimesAfterUpgrade(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		at := r.read(r.b)
		r.b.v().PauseWork()
		r.costs("a paused mount", lockCost{}, func() { r.pass(time.Minute) })
		next := r.w.mount(mountOptions{vol: func(o *volume.Options) { o.Inherit = r.b.v().State() }})
		next.storeAtimes()
		r.want(r.a, at)
		next.close()
		r.b.v().ResumeWork()
	})
}

// TestAtimesThatAreNotStored: these reads must not take locks from other mounts.
func TestAtimesThatAreNotStored(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		young := r.a.create(t, "young", []byte("data")).Ino
		r.pass(5 * time.Minute)
		v, c := r.b.v(), &volume.Caller{Atime: volume.AtimeAlways}
		must[int](t)(v.Read(c, young, 0, make([]byte, 4)))
		must[int](t)(v.Read(&volume.Caller{Atime: volume.AtimeNever}, r.files[0].Ino, 0, make([]byte, 4)))
		ok(t, v.ReadDir(c, rootIno, 0, func(*volume.DirEntry) bool { return true }))
		r.costs("a new file, noatime and a directory", lockCost{}, r.b.storeAtimes)
	})
}

// TestAtimesOfChangedFiles changes files on another mount between their read and the batch.
func TestAtimesOfChangedFiles(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		at, v := r.read(r.b), r.a.v()
		deleted, touched, retained, written := r.files[0].Ino, r.files[1].Ino, r.files[2].Ino, r.files[3].Ino
		ok(t, v.Unlink(root, rootIno, "0"))
		v.Forget(deleted, 1)
		testenv.Await(t, "the deletion", func() bool { return !r.a.exists(deleted) })
		set := format.Timespec{Sec: 77}
		must[volume.Attr](t)(v.Setattr(root, touched, &volume.SetAttr{Valid: volume.SetAtime, Atime: set}))
		r.a.edit(t, retained, func(in *format.Inode) { in.Flags |= format.InodeRetention })
		r.a.write(t, written, 4, []byte("more"))
		r.files = r.files[2:]
		r.files = r.seenOn(r.a)
		r.b.storeAtimes()
		r.want(r.a, at)
		if got := must[volume.Attr](t)(v.Getattr(root, touched)).Atime; got != set {
			t.Errorf("an earlier read has replaced the atime that was set: %v", got)
		}
		r.costs("a second batch", lockCost{}, r.b.storeAtimes)
	})
}

// TestAtimesBehindBusyLock: a sync does not wait long for a mount that keeps the lock.
func TestAtimesBehindBusyLock(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		at := r.read(r.b)
		user := &volume.Caller{Kernel: &volume.KernelRequest{SizeReply: true}}
		must[volume.Attr](t)(r.c.v().Getattr(user, r.files[0].Ino))
		start := time.Now()
		r.b.storeAtimes()
		if waited := time.Since(start); waited != 10*time.Second {
			t.Errorf("the sync has waited for %v", waited)
		}
		r.c.v().Answered(user)
		r.pass(time.Minute)
		r.want(r.a, at)
	})
}

// TestAtimesAfterKernelHasLeft: the kernel sends no FORGET at an unmount. Storing the times waits
// for a revocation, which must not wait for the kernel to learn those inodes.
func TestAtimesAfterKernelHasLeft(t *testing.T) {
	withReaders(t, 2, func(t *testing.T, r *readers) {
		m := r.w.mount(mountOptions{vol: func(o *volume.Options) { o.Now, o.Kernel.Kernel = r.now, &repliedKernel{} }})
		must[volume.Attr](t)(m.v().Lookup(root, rootIno, "0"))
		at, began := r.read(m), time.Now()
		var wg sync.WaitGroup
		wg.Go(func() { r.a.create(t, "in the same group", nil) })
		time.Sleep(100 * time.Millisecond)
		m.close()
		wg.Wait()
		if took := time.Since(began); took >= time.Second {
			t.Errorf("the unmount took %v", took)
		}
		r.want(r.a, at)
	})
}

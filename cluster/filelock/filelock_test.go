// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"bytes"
	"encoding/gob"
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// twoMounts runs a test in fake time.
func twoMounts(t *testing.T, test func(w *world, a, b *testMount)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		test(w, w.mounts[0], w.mounts[1])
	})
}

func TestWaitersInOrder(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(flock(1, Exclusive)), nil)
		w.want(b.Set(whole(9, Exclusive)), nil) // of the other kind
		first := w.want(b.Set(waiting(flock(2, Exclusive))), errWaits)
		second := w.want(a.Set(waiting(flock(3, Shared))), errWaits)
		third := w.want(b.Set(waiting(flock(4, Shared))), errWaits)
		resumed := 0
		first.Then(func() { resumed++ })
		a.Set(flock(1, Unlocked))
		w.want(a.Set(flock(1, Exclusive)), syscall.EAGAIN) // a loop does not starve the others
		w.want(first, nil)
		w.want(second, errWaits)
		b.Released(1, 2)
		w.want(second, nil)
		w.want(third, nil)
		if resumed != 1 {
			w.t.Errorf("resumed %d times", resumed)
		}
	})
}

func TestMessageCounts(t *testing.T) {
	twoMounts(t, func(w *world, a, _ *testMount) {
		for i, step := range []struct {
			do   func()
			want int
		}{
			{func() { a.Closed(1, 1, Owner{ID: 1}, anyCaller); a.Released(1, 1) }, 0},
			{func() { a.Set(record(1, Exclusive, 0, 9)) }, 1},
			{func() { a.Set(record(1, Exclusive, 2, 3)) }, 0},
			{func() { a.Set(record(1, Shared, 2, 3)) }, 1},
			{func() { a.Set(record(1, Unlocked, 20, 30)) }, 0},
			{func() { a.Closed(1, 1, Owner{ID: 7}, func(uint32) bool { return false }) }, 0}, // a child
			{func() { a.Closed(2, 1, Owner{ID: 1}, anyCaller) }, 0},
			{func() { a.Closed(1, 1, Owner{ID: 1}, anyCaller); a.Released(1, 1) }, 1},
		} {
			a.sent = 0
			step.do()
			w.run()
			if a.sent != step.want {
				w.t.Errorf("step %d sends %d messages, want %d", i, a.sent, step.want)
			}
		}
		w.wantEmpty()
	})
}

func TestCloseWithoutLocksAllocatesNothing(t *testing.T) {
	c := newWorld(t, 1).mounts[0]
	if n := testing.AllocsPerRun(10, func() { c.Closed(1, 1, Owner{}, anyCaller); c.Released(1, 1) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A close that follows a grant at once must not take the mount for one without locks.
func TestLockCountsBeforeItsCallEnds(t *testing.T) {
	w := newWorld(t, 1)
	a, files := w.mounts[0], int32(0)
	k := a.Set(flock(1, Exclusive))
	k.Then(func() { files = a.inUse.Load() })
	w.want(k, nil)
	if files != 1 {
		t.Errorf("%d files have locks", files)
	}
}

func TestInterrupt(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(whole(1, Exclusive)), nil)
		k := w.want(b.Set(waiting(whole(2, Exclusive))), errWaits)
		k.Interrupt()
		w.want(k, syscall.EINTR)

		k = w.want(b.Set(waiting(whole(2, Exclusive))), errWaits)
		a.Set(whole(1, Unlocked))
		a.step(&a.up)
		k.Interrupt() // after the grant
		w.want(k, nil)

		k = a.Set(whole(1, Shared))
		k.Interrupt() // a call that does not wait gets its answer
		w.want(k, syscall.EAGAIN)
	})
}

// Without a leader programs can unlock and be interrupted. A grant that comes too late is undone.
func TestSilentLeader(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(record(1, Shared, 0, 9)), nil)
		stronger, unlock := a.Set(waiting(record(1, Exclusive, 0, 19))), a.Set(record(1, Unlocked, 0, 4))
		stronger.Interrupt()
		if outcome(stronger) != errWaits || outcome(unlock) != errWaits {
			w.t.Fatal("the calls do not wait for the server")
		}
		time.Sleep(patience)
		synctest.Wait()
		if outcome(stronger) != syscall.EINTR || outcome(unlock) != nil {
			w.t.Fatal(outcome(stronger), outcome(unlock))
		}
		w.run()
		w.want(b.Set(record(2, Shared, 0, 19)), nil)
		w.want(b.Set(record(2, Exclusive, 5, 5)), syscall.EAGAIN)
	})
}

func TestFlockConversion(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(flock(1, Shared)), nil)
		other := w.want(b.Set(waiting(flock(3, Exclusive))), errWaits)
		w.want(a.Set(waiting(flock(1, Exclusive))), nil) // not overtaken
		other.Interrupt()
		w.want(a.Set(flock(1, Shared)), nil)
		w.want(b.Set(flock(2, Shared)), nil)
		first := w.want(a.Set(waiting(flock(1, Exclusive))), errWaits)
		w.want(b.Set(waiting(flock(2, Exclusive))), nil)
		b.Released(1, 2)
		w.want(first, nil)
	})
}

func TestDeadlock(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		on := []*testMount{a, b, a}
		in := func(owner int, file int) Request {
			r := waiting(whole(uint64(owner), Exclusive))
			r.Ino = format.Ino(file)
			return r
		}
		for i, m := range on {
			w.want(m.Set(in(i, i)), nil)
		}
		w.want(a.Set(in(0, 1)), errWaits)
		w.want(b.Set(in(1, 2)), errWaits)
		w.want(b.Set(in(0, 0)), errWaits) // the same number on another mount is another owner
		w.want(a.Set(in(2, 0)), syscall.EDEADLK)
		unchecked := in(2, 0)
		unchecked.Deadlock = false
		w.want(a.Set(unchecked), errWaits)
	})
}

// The kernel reports the last close only after it has returned.
func TestLateRelease(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(flock(1, Exclusive)), nil)
		w.want(a.Closed(1, 1, Owner{ID: 7}, anyCaller), nil)
		k := w.want(b.Set(flock(2, Exclusive)), errWaits)
		w.runTimers()
		w.want(k, syscall.EAGAIN) // it was not the last close
		w.want(b.Set(flock(2, Exclusive)), syscall.EAGAIN)

		// A child has outlived the first process.
		w.want(a.Closed(1, 1, Owner{ID: 8}, func(uint32) bool { return false }), nil)
		k = w.want(b.Set(flock(2, Exclusive)), errWaits)
		a.Released(1, 1)
		w.runTimers()
		w.want(k, nil)
	})
}

// The kernel may give the owner of an open file to the next one before it reports the release.
func TestOwnerUsedAgain(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.want(a.Set(record(1, Exclusive, 0, 9)), nil)
		next := record(1, Exclusive, 5, 7)
		next.Handle = 2
		w.want(a.Set(next), nil)
		a.Released(1, 1)
		w.want(b.Set(record(3, Exclusive, 0, 4)), nil)
		w.want(b.Set(record(3, Exclusive, 7, 9)), syscall.EAGAIN)
	})
}

func TestRecovery(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		for i := range uint64(3 * maxBatch) {
			w.want(a.Set(record(1, Exclusive, 2*i, 2*i)), nil)
		}
		waiter := w.want(b.Set(waiting(record(2, Shared, 0, 0))), errWaits)
		w.elect(true)
		b.join()
		taken := w.want(b.Set(record(2, Shared, 6*maxBatch-2, 6*maxBatch-2)), errWaits)
		free := w.want(b.Set(record(2, Shared, 1, 1)), errWaits)
		a.join()
		w.want(taken, syscall.EAGAIN)
		w.want(free, nil)
		w.want(waiter, errWaits)
		w.want(a.Set(waiting(record(3, Exclusive, 1, 1))), errWaits)
		w.server.Remove(a.rid)
		w.want(waiter, nil)
		a.Close()
		b.Closed(1, 2, Owner{ID: 2}, anyCaller)
		w.mounts = w.mounts[1:]
		w.wantEmpty()
	})
}

func TestLeaderWithoutFileLocks(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.mounts[0], w.mounts[1]
	w.want(a.Set(record(1, Exclusive, 0, 9)), nil)
	waiter := b.Set(waiting(whole(2, Shared)))
	w.failOver(false)
	w.want(waiter, syscall.ENOLCK)
	w.want(b.Set(flock(3, Exclusive)), syscall.ENOLCK)
	a.restart()
	if a.IsClusterWide() {
		t.Error("the locks count as cluster-wide")
	}
	w.want(a.Set(record(1, Exclusive, 0, 9)), syscall.ENOLCK)
	w.want(a.Test(whole(1, Shared)), syscall.ENOLCK)
	w.want(a.Set(record(1, Unlocked, 0, 4)), nil)
	w.failOver(true)
	w.want(b.Set(record(2, Shared, 0, 4)), nil)
	w.want(b.Set(record(2, Shared, 5, 5)), syscall.EAGAIN)
}

// restart replaces the client as an upgrade does.
func (m *testMount) restart() {
	var b bytes.Buffer
	var s State
	if err := errors.Join(gob.NewEncoder(&b).Encode(m.State()), gob.NewDecoder(&b).Decode(&s)); err != nil {
		m.w.t.Fatal(err)
	}
	m.Client = NewClient(m)
	m.Restore(&s)
}

func TestHandOver(t *testing.T) {
	twoMounts(t, func(w *world, a, _ *testMount) {
		w.want(a.Set(flock(1, Exclusive)), nil)
		k := w.want(a.Set(waiting(flock(2, Shared))), errWaits)
		a.Pause()
		w.want(k, errWaits)
		if k.sent {
			w.t.Fatal("the server still has the call")
		}
		a.restart()
		k = w.want(a.Set(waiting(flock(2, Shared))), errWaits)
		var text strings.Builder
		want := "ino 1 holds flock write start 0 end 9223372036854775807 pid 1\n" +
			"ino 1 waits flock read start 0 end 9223372036854775807 pid 2\n"
		if err := a.Dump(&text); err != nil || text.String() != want || !a.IsClusterWide() {
			w.t.Errorf("dump %q: %v", text.String(), err)
		}
		a.Released(1, 1)
		w.want(k, nil)
	})
}

func TestLimits(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		of := func(uid uint32, r Request) Request { r.UID = uid; return r }
		a.charge(1, UserLimit-2)
		w.want(a.Set(of(1, record(1, Exclusive, 0, 9))), nil)
		w.want(b.Set(record(5, Exclusive, 50, 50)), nil)
		waiter := w.want(a.Set(of(1, waiting(record(2, Shared, 50, 50)))), errWaits)
		w.want(a.Set(of(1, record(1, Exclusive, 20, 20))), syscall.ENOLCK)
		w.want(a.Set(record(1, Unlocked, 5, 5)), syscall.ENOLCK) // a split
		w.want(a.Set(record(1, Unlocked, 0, 5)), nil)
		w.want(a.Set(of(2, record(3, Exclusive, 20, 20))), nil)
		waiter.Interrupt()
		w.run()
		w.want(a.Set(of(1, record(1, Exclusive, 30, 30))), nil)
		a.charge(3, MountLimit-a.total-10)
		w.want(a.Set(of(1, record(1, Exclusive, 35, 35))), syscall.ENOLCK)
		w.want(a.Set(of(4, record(4, Exclusive, 35, 35))), nil)
		a.charge(3, MountLimit-a.total)
		w.want(a.Set(of(2, record(3, Exclusive, 40, 40))), syscall.ENOLCK)
		w.server.mounts[b.rid].used = serverLimit
		w.want(b.Set(record(5, Exclusive, 60, 60)), syscall.ENOLCK)
	})
}

func TestInvalidRequests(t *testing.T) {
	one := func(v verb, l Lock) []byte { return message{verb: v, locks: []Lock{l}}.encode() }
	good := whole(1, Shared).Lock
	s := NewServer()
	for name, b := range map[string][]byte{
		"empty": nil, "cut": one(try, good)[:50], "no lock": message{verb: wait}.encode(),
		"answer": one(conflict, good), "verb": one(0, good), "no mode": one(try, whole(1, Unlocked).Lock),
		"mode": one(set, whole(1, 3).Lock), "backwards": one(set, record(1, Shared, 2, 1).Lock),
		"no file": message{verb: watch}.encode(), "delegation": message{verb: cancel, delegation: 3}.encode(),
		"grants":  message{verb: cancel, grants: 1}.encode(),
		"too far": one(set, record(1, Shared, 0, 1<<63).Lock),
	} {
		if err := s.Handle(1, b, nil); !errors.Is(err, syscall.EINVAL) || len(s.files) > 0 {
			t.Errorf("%s: %v", name, err)
		}
	}
}

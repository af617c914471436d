// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"flag"
	"slices"
	"syscall"
	"testing"

	"scoutfs/format"
)

// cycle takes a lock and releases it.
func (m *testMount) cycle(r Request) {
	m.w.want(m.Set(r), nil)
	r.Mode = Unlocked
	m.w.want(m.Set(r), nil)
}

// hold takes a lock under a delegation, so that the server does not know of it.
func (m *testMount) hold(r Request) {
	m.w.t.Helper()
	m.cycle(r)
	m.cycle(r)
	m.w.wantSent(0, func() { m.w.want(m.Set(r), nil) })
}

// wantSent checks how many requests all mounts send because of do.
func (w *world) wantSent(want int, do func()) {
	w.t.Helper()
	for _, m := range w.mounts {
		m.sent = 0
	}
	do()
	w.run()
	got := 0
	for _, m := range w.mounts {
		got += m.sent
	}
	if got != want {
		w.t.Fatalf("%d requests, want %d", got, want)
	}
}

// The locks of SQLite.
var (
	beginRead = []Request{record(1, Shared, 0, 0), record(1, Shared, 2, 511), record(1, Unlocked, 0, 0)}
	commit    = []Request{
		record(1, Exclusive, 1, 1), record(1, Exclusive, 0, 0), record(1, Exclusive, 2, 511),
		record(1, Shared, 2, 511), record(1, Unlocked, 0, 1),
	}
	endRead = []Request{whole(1, Unlocked)}
)

// transact returns a function that makes each call on all the mounts at once.
func (w *world) transact(on []*testMount, steps ...[]Request) func() {
	return func() {
		for _, r := range slices.Concat(steps...) {
			var calls []*Call
			for _, m := range on {
				calls = append(calls, m.Set(r))
			}
			for _, k := range calls {
				w.want(k, nil)
			}
		}
	}
}

func TestMessagesOfSQLite(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		read := w.transact(w.mounts, beginRead, endRead)
		write := w.transact(w.mounts[:1], beginRead, commit, endRead)
		w.wantSent(6, read)
		w.wantSent(0, read)
		w.wantSent(4, write)
		w.wantSent(0, write)
		w.wantSent(0, func() {
			w.want(a.Test(whole(2, Exclusive)), nil)
			w.want(a.Set(whole(2, Exclusive)), nil)
			a.Closed(1, 2, Owner{ID: 2}, anyCaller)
		})
		w.wantSent(9, func() { read(); read() })
		w.wantSent(0, read)

		a.isOld = true
		b.isOld = true
		w.failOver(true)
		for range 2 {
			w.wantSent(8, read)
			w.wantSent(9, write)
		}
		w.wantEmpty()
	})
}

// Mounts that take a lock in turn wait for two round trips in each turn, with delegations or
// without. Each second turn adds a watch, for which no call waits.
func TestMessagesOfTurns(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		w.wantSent(499, func() {
			for range 100 {
				a.cycle(flock(1, Exclusive))
				b.cycle(flock(1, Exclusive))
			}
		})
	})
}

func TestRecall(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		twoMounts(t, func(w *world, a, b *testMount) {
			b.isOld = isOld
			a.hold(record(1, Exclusive, 0, 0))
			const last = 6 * maxBatch
			for at := uint64(2); at <= last; at += 2 {
				w.wantSent(0, func() { a.Set(record(1, Exclusive, at, at)) })
			}
			got, _ := w.want(b.Test(record(2, Shared, last-1, last+1)), nil).Result()
			if got != (Lock{Ino: 1, Range: Range{last, last}, Mode: Exclusive}) {
				w.t.Errorf("the test finds %+v", got)
			}
			for range 3 { // it has too many locks for another delegation
				w.wantSent(2, func() { a.cycle(record(1, Exclusive, 1, 1)) })
			}
			a.Released(1, 1)
			w.wantEmpty()
		})
	}
}

func TestWaitersAfterRecall(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(flock(1, Exclusive))
		first := b.Set(waiting(flock(2, Exclusive)))
		second := w.want(b.Set(waiting(flock(3, Exclusive))), errWaits)
		a.Set(flock(1, Unlocked))
		third := a.Set(waiting(flock(1, Exclusive)))
		w.want(first, nil)
		b.Released(1, 2)
		w.want(second, nil)
		w.want(third, errWaits)
		b.Released(1, 3)
		w.want(third, nil)
	})
}

func inFile(ino int, r Request) Request {
	r.Ino = format.Ino(ino)
	return r
}

func TestDeadlockOfDelegatedLocks(t *testing.T) {
	for other := range 2 {
		twoMounts(t, func(w *world, a, _ *testMount) {
			b := w.mounts[other]
			a.hold(inFile(1, whole(1, Shared)))
			b.hold(inFile(2, whole(2, Exclusive)))
			w.want(a.Set(inFile(2, waiting(whole(1, Shared)))), errWaits)
			w.want(b.Set(inFile(1, waiting(whole(2, Exclusive)))), syscall.EDEADLK)
		})
	}
}

func TestLateReleaseOfDelegatedLock(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(flock(1, Exclusive))
		w.wantSent(0, func() { a.Closed(1, 1, Owner{ID: 7}, anyCaller) })
		k := w.want(b.Set(flock(2, Exclusive)), errWaits)
		a.Released(1, 1)
		w.runTimers()
		w.want(k, nil)
	})
}

func TestDelegationOfFailedMount(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(whole(1, Shared))
		a.isCutOff = true
		interrupted := w.want(b.Set(waiting(whole(2, Exclusive))), errWaits)
		writer := w.want(b.Set(whole(3, Exclusive)), errWaits)
		b.cycle(whole(4, Shared)) // a reader does not depend on that mount
		interrupted.Interrupt()
		w.want(interrupted, syscall.EINTR)

		a.lostLease = true
		w.server.Remove(a.rid)
		w.want(writer, nil)
		w.want(a.Set(whole(5, Shared)), errWaits) // it was fenced, and does not know yet
		b.Released(1, 3)
		w.mounts = w.mounts[1:]
		w.wantEmpty()
	})
}

func TestDelegationAndNewLeader(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(record(1, Exclusive, 0, 0))
		w.elect(true)
		b.join()
		k := w.want(b.Set(record(2, Shared, 1, 1)), errWaits)
		w.want(a.Set(record(1, Exclusive, 1, 1)), nil) // it has not met the new leader yet
		a.join()
		w.want(k, syscall.EAGAIN)
		w.want(b.Set(record(2, Shared, 2, 2)), nil)
		w.want(a.Set(record(1, Exclusive, 2, 2)), syscall.EAGAIN)
	})
}

func TestDelegationAndHandOver(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(whole(1, Exclusive))
		a.cycle(flock(1, Exclusive))
		k := a.Set(flock(1, Exclusive)) // its delegation arrives during the pause
		a.Pause()
		w.want(k, nil)
		state := a.State()
		a.Close()
		a.Client = NewClient(a)
		a.Restore(state)
		w.want(b.Set(whole(2, Shared)), syscall.EAGAIN)
		w.want(b.Set(flock(2, Shared)), syscall.EAGAIN)
		a.Released(1, 1)
		w.wantEmpty()
	})
}

func TestRepeatedReturn(t *testing.T) {
	twoMounts(t, func(w *world, a, b *testMount) {
		a.hold(whole(1, Exclusive))
		a.Pause()
		again := a.up[0]
		a.Released(1, 1)
		b.hold(whole(2, Exclusive))
		again()
		a.Resume()
		w.want(a.Set(whole(1, Shared)), syscall.EAGAIN)
		b.Released(1, 2)
		w.wantEmpty()
	})
}

// A return that never ends cannot fill the server with owners that have no locks.
func TestReturnWithoutMark(t *testing.T) {
	w := newWorld(t, 1)
	a := w.mounts[0]
	a.hold(whole(1, Exclusive))
	a.sendLocks(giveBack, []Lock{whole(2, Unlocked).Lock}, nil)
	w.run()
	if f := w.server.files[fileKey{ino: 1}]; len(f.holders) != 0 || len(f.delegations) != 1 {
		t.Errorf("the server has %+v", f)
	}
}

var manyFiles = flag.Int("files", 3*maxRecent, "that TestManyFiles locks")

// Neither side remembers more than maxRecent files, and a file that is forgotten keeps its locks.
func TestManyFiles(t *testing.T) {
	w := newWorld(t, 2)
	a := w.mounts[0]
	const held = 100
	for ino := range *manyFiles {
		r := inFile(ino, flock(1, Exclusive))
		a.cycle(r)
		w.want(a.Set(r), nil)
		if ino >= held {
			a.Released(r.Ino, r.Handle)
		}
	}
	if len(a.recent) != maxRecent || len(w.server.files) > maxRecent+held {
		t.Errorf("the mount remembers %d files, and the server %d", len(a.recent), len(w.server.files))
	}
	for ino := range held {
		w.want(w.mounts[1].Set(inFile(ino, flock(2, Shared))), syscall.EAGAIN)
		a.Released(format.Ino(ino), 1)
	}
	w.wantEmpty()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

const testTurn = 100 * time.Millisecond

// ring is a server with mounts that want one lock, in fake time.
type ring struct {
	t        *testing.T
	handover time.Duration // what a revocation takes

	mu        sync.Mutex
	srv       *lock.Server
	mounts    []*lock.Client
	handovers int
}

// message is the time of one message. It has no common multiple with the other times of the tests,
// so that no two events come at the same instant.
const message = 100*time.Microsecond + 7

func newRing(t *testing.T, mounts int, turn, handover time.Duration) *ring {
	var seq uint64
	r := &ring{t: t, handover: handover, srv: lock.NewServer(func() uint64 { seq++; return seq })}
	for i := range mounts {
		rid := format.Rid(i)
		cl := lock.NewClient(lock.ClientOptions{
			Send: func(l format.NetLock) { r.toServer(func() []lock.Out { return r.srv.Request(rid, 1, l) }) },
			Respond: func(_ uint64, l format.NetLock) {
				r.toServer(func() []lock.Out { return r.srv.InvalidateDone(rid, l) })
			},
			Revoker: r, Turn: func() time.Duration { return turn },
		})
		t.Cleanup(cl.Close)
		r.mounts = append(r.mounts, cl)
	}
	return r
}

// toServer delivers a message, and then those that the server sends for it.
func (r *ring) toServer(event func() []lock.Out) {
	time.AfterFunc(message, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for i, out := range event() {
			time.AfterFunc(message+time.Duration(i), func() {
				if cl := r.mounts[out.Rid]; out.Kind == lock.Grant {
					cl.HandleGrant(out.Lock)
				} else {
					cl.HandleInvalidate(0, out.Lock)
				}
			})
		}
	})
}

func (r *ring) Revoke(*lock.Lock, format.LockMode, format.LockMode, uint64) error {
	time.Sleep(r.handover)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handovers++
	return nil
}

// call uses the lock once, and returns how long it has waited for it.
func (r *ring) call(mount int, mode format.LockMode) time.Duration {
	began := time.Now()
	lk, err := r.mounts[mount].Acquire(context.Background(), group(1), mode)
	if err != nil {
		r.t.Error(err)
		return 0
	}
	waited := time.Since(began)
	r.mounts[mount].Release(lk, mode, uint64(time.Now().UnixNano()))
	return waited
}

// read has mount 0 read so many things in a circle.
func (r *ring) read(last time.Duration, things uint64) {
	for i, end := uint64(0), time.Now().Add(last); time.Now().Before(end); i++ {
		lk, err := r.mounts[0].Acquire(context.Background(), group(1), read)
		if err != nil {
			r.t.Error(err)
			return
		}
		lk.NoteRead(1024, "name", i%things)
		r.mounts[0].Release(lk, read, 0)
		time.Sleep(callTime)
	}
}

// callTime is how often a busy mount uses the lock.
const callTime = 200*time.Microsecond + 13

// outcome is what mounts that all keep using the lock get done.
type outcome struct {
	Calls, Handovers int
	Fewest, Most     int           // calls of one mount
	Longest          time.Duration // wait, in whole milliseconds
}

func (r *ring) contend(last, pause time.Duration) (o outcome) {
	calls, longest := make([]int, len(r.mounts)), make([]time.Duration, len(r.mounts))
	end := time.Now().Add(last)
	var wg sync.WaitGroup
	for i := range r.mounts {
		wg.Go(func() {
			for time.Sleep(time.Duration(i) * 1009); time.Now().Before(end); time.Sleep(pause) {
				longest[i] = max(longest[i], r.call(i, write))
				calls[i]++
			}
		})
	}
	wg.Wait()
	for _, n := range calls {
		o.Calls += n
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	o.Handovers, o.Fewest, o.Most = r.handovers, slices.Min(calls), slices.Max(calls)
	o.Longest = slices.Max(longest).Truncate(time.Millisecond)
	return o
}

// TestTurnsOfManyMounts has exact counts for mounts that all want one lock, with and without turns.
func TestTurnsOfManyMounts(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		mounts         int
		turn, handover time.Duration
		want           outcome
	}{
		{1, testTurn, 5 * ms, outcome{9999, 0, 9999, 9999, 0}},
		{2, 0, 5 * ms, outcome{387, 386, 193, 194, 10 * ms}},
		{2, testTurn, 5 * ms, outcome{9239, 31, 4381, 4858, 105 * ms}},
		{3, testTurn, 5 * ms, outcome{9056, 39, 2808, 3364, 159 * ms}},
		{16, 0, 5 * ms, outcome{401, 400, 25, 26, 83 * ms}},
		{16, testTurn, 5 * ms, outcome{8187, 87, 389, 899, 532 * ms}},
		{64, 0, 5 * ms, outcome{449, 448, 7, 8, 332 * ms}},
		{64, testTurn, 5 * ms, outcome{7275, 171, 51, 550, 1312 * ms}},
		{2, testTurn, 50 * ms, outcome{7609, 11, 3277, 4332, 490 * ms}},
	} {
		t.Run(fmt.Sprintf("mounts=%d/turn=%v/handover=%v", tc.mounts, tc.turn, tc.handover), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := newRing(t, tc.mounts, tc.turn, tc.handover+3).contend(2*time.Second,
					callTime); got != tc.want {
					t.Errorf("got %+v, want %+v", got, tc.want)
				}
			})
		})
	}
}

// TestEndOfTurn has mount 0 do something after its grant, while mount 1 waits for the lock.
func TestEndOfTurn(t *testing.T) {
	busy := func(r *ring, last time.Duration) {
		for end := time.Now().Add(last); time.Now().Before(end); time.Sleep(callTime) {
			r.call(0, read)
		}
	}
	for _, tc := range []struct {
		what string
		work func(r *ring)
		want time.Duration
	}{
		{"nothing", func(*ring) {}, quietTurn},
		{"busy for ever", func(r *ring) { busy(r, time.Second) }, testTurn},
		{"busy for 20 ms", func(r *ring) { busy(r, 20*time.Millisecond) }, 26 * time.Millisecond},
		{"busy for 60 ms", func(r *ring) { busy(r, 60*time.Millisecond) }, 68 * time.Millisecond},
		{"busy after a first call of 300 ms", func(r *ring) {
			lk, _ := r.mounts[0].TryAcquire(group(1), read)
			time.Sleep(300 * time.Millisecond)
			r.mounts[0].Release(lk, read, 0)
			busy(r, time.Second)
		}, 399 * time.Millisecond},
		{"reads new things", func(r *ring) { r.read(time.Second, 1<<30) }, testTurn},
		{"reads the same 20 things again and again", func(r *ring) { r.read(time.Second, 20) }, 7 * time.Millisecond},
		{"needs W after 10 ms", func(r *ring) { busy(r, 10*time.Millisecond); r.call(0, write) },
			10 * time.Millisecond},
		{"shuts down after 10 ms", func(r *ring) { busy(r, 10*time.Millisecond); r.mounts[0].Shutdown() },
			10 * time.Millisecond},
	} {
		t.Run(tc.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRing(t, 2, testTurn, 0)
				r.call(0, read)
				var wg sync.WaitGroup
				wg.Go(func() { tc.work(r) })
				equal(t, "wait", r.call(1, write).Truncate(time.Millisecond), tc.want)
				wg.Wait()
			})
		})
	}
}

// quietTurn is the length of a turn in which the mount does not use the lock.
const quietTurn = time.Millisecond

// A lock that the mount has had for longer than a turn goes at once, however busy it is.
func TestNoTurnAfterLongTenure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2, testTurn, 0)
		var wg sync.WaitGroup
		wg.Go(func() {
			for range 1000 {
				r.call(0, write)
				time.Sleep(callTime)
			}
		})
		time.Sleep(testTurn + time.Millisecond)
		equal(t, "wait", r.call(1, write), 4*message)
		wg.Wait()
	})
}

// Mounts that wait for each other soon take almost no turns, and take them again once they are
// busy.
func TestFutileTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2, testTurn, 5*time.Millisecond+3)
		for i := range 2000 {
			r.call(i%2, write)
		}
		equal(t, "turns in 1000 calls", r.mounts[0].Metrics().Turn, 35)
		r.handovers = 0
		equal(t, "handovers of busy mounts in a second", r.contend(time.Second, callTime).Handovers, 63)
		r.handovers = 0
		equal(t, "handovers in the next second", r.contend(time.Second, callTime).Handovers, 16)
	})
}

// Programs on a busy host pause for longer than quietTurn. They get whole turns all the same, once
// they have come back during a revocation.
func TestPatientTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2, testTurn, 5*time.Millisecond+3)
		equal(t, "handovers in a second", r.contend(time.Second, 3*time.Millisecond+13).Handovers, 17)
	})
}

// Mounts that ask once for each other's answer during a revocation, and then find it in the
// kernel's cache, soon get almost no long pauses.
func TestFutilePatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const handover = 5*time.Millisecond + 3
		r := newRing(t, 2, testTurn, handover)
		var long atomic.Int32
		var wg sync.WaitGroup
		end := time.Now().Add(5 * time.Second)
		for i, cl := range r.mounts {
			wg.Go(func() {
				for time.Sleep(time.Duration(i) * 1009); time.Now().Before(end); {
					revoked := cl.Metrics().InvalidateWork
					if r.call(i, write) > 3*handover {
						long.Add(1)
					}
					for cl.Metrics().InvalidateWork == revoked && time.Now().Before(end) {
						time.Sleep(5 * callTime)
					}
				}
			})
		}
		wg.Wait()
		equal(t, "long waits and handovers", []int{int(long.Load()), r.handovers}, []int{8, 945})
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/tests/rig/testenv"
)

const (
	modelBytes  = 12
	modelOwners = 4 // owner n is on mount n % 2
)

// model has the mode of each byte for each owner.
type model [modelOwners][modelBytes]Mode

func clash(a, b Mode) bool { return a != Unlocked && b != Unlocked && max(a, b) == Exclusive }

func (m *model) allows(r *Request) bool {
	for owner := range m {
		for at := r.Start; at <= r.End; at++ {
			if uint64(owner) != r.ID && clash(m[owner][at], r.Mode) {
				return false
			}
		}
	}
	return true
}

func (m *model) set(r *Request) {
	for at := r.Start; at <= r.End; at++ {
		m[r.ID][at] = r.Mode
	}
}

// isWholeLock reports whether an owner has exactly this lock, and not a longer one.
func (m *model) isWholeLock(l Lock) bool {
	return slices.ContainsFunc(m[:], func(bytes [modelBytes]Mode) bool {
		return !slices.ContainsFunc(bytes[l.Start:l.End+1], func(m Mode) bool { return m != l.Mode }) &&
			(l.Start == 0 || bytes[l.Start-1] != l.Mode) && (l.End == modelBytes-1 || bytes[l.End+1] != l.Mode)
	})
}

func (m *model) add(owner uint64, s spans) {
	for _, x := range s {
		m.set(&Request{Lock: Lock{Owner: Owner{ID: owner}, Range: x.Range, Mode: x.Mode}})
	}
}

// tables returns what the mounts have, and what the server has. A delegation stands for the locks
// of its mount up to its mode.
func (w *world) tables() (mounts, server model) {
	for owner := range uint64(modelOwners) {
		mounts.add(owner, w.mounts[owner%2].held(1, Owner{ID: owner}))
	}
	if f := w.server.files[fileKey{ino: 1}]; f != nil {
		for _, h := range f.holders {
			server.add(h.owner.id, h.spans)
		}
		for owner := range modelOwners {
			if d := f.delegations[w.mounts[owner%2].rid]; d != nil {
				for at, mode := range mounts[owner] {
					server[owner][at] = min(mode, d.mode)
				}
			}
		}
	}
	return mounts, server
}

func randomRequest(rng *rand.Rand) Request {
	start := rng.Uint64N(modelBytes)
	r := record(rng.Uint64N(modelOwners), Mode(rng.IntN(3)), start, start+rng.Uint64N(modelBytes-start))
	r.Handle = 10*r.ID + rng.Uint64N(2)
	return r
}

// TestModel compares each result of calls that do not overlap in time with a table of bytes.
func TestModel(t *testing.T) {
	rng := testenv.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		var want model
		for range testenv.Bulk(10000) {
			r := randomRequest(rng)
			m := w.mounts[r.ID%2]
			switch n := rng.IntN(20); {
			case n == 0:
				w.failOver(true)
			case n == 1:
				m.Closed(1, 99, r.Owner, anyCaller)
				want[r.ID] = [modelBytes]Mode{}
			case n < 6 && r.Mode != Unlocked:
				l, _ := w.want(m.Test(r), nil).Result()
				if want.allows(&r) != (l.Mode == Unlocked) ||
					l.Mode != Unlocked && !(want.isWholeLock(l) && l.overlaps(r.Range) && clash(l.Mode, r.Mode)) {
					t.Fatalf("test of %+v finds %+v in %v", r, l, want)
				}
			case want.allows(&r):
				w.want(m.Set(r), nil)
				want.set(&r)
			default:
				w.want(m.Set(r), syscall.EAGAIN)
			}
			w.run()
			if mounts, server := w.tables(); mounts != want || server != want {
				t.Fatalf("after %+v the mounts have %v and the server %v, want %v", r, mounts, server, want)
			}
		}
	})
}

// TestStorm lets calls of the same owners overlap with each other and with all events, and delays
// messages. No two owners may ever have conflicting locks, and nothing may be left over.
func TestStorm(t *testing.T) {
	rng := testenv.Rand(t)
	for range testenv.Bulk(100) {
		synctest.Test(t, func(t *testing.T) { storm(newWorld(t, 2), rng) })
	}
}

func storm(w *world, rng *rand.Rand) {
	w.mounts[1].isOld = rng.IntN(4) == 0
	unlocks := rng.IntN(3) // in thirds of the calls; only a file with few locks is delegated
	calls := []*Call{w.mounts[0].Set(record(0, Shared, 0, 0))}
	for range 300 {
		r := randomRequest(rng)
		m := w.mounts[r.ID%2]
		switch n := rng.IntN(100); {
		case n < 2:
			calls = append(calls, m.Test(r))
		case n < 25:
			if rng.IntN(3) < unlocks {
				r = whole(r.ID, Unlocked)
			}
			r.Wait, r.Deadlock = rng.IntN(2) == 0, true
			calls = append(calls, m.Set(r))
		case n < 30:
			calls[len(calls)-1-rng.IntN(min(len(calls), 5))].Interrupt()
		case n < 32:
			m.Closed(1, r.Handle, Owner{ID: rng.Uint64N(modelOwners)}, anyCaller)
		case n < 34:
			m.Released(1, r.Handle)
		case n < 36:
			time.Sleep(patience)
			synctest.Wait()
		case n < 37:
			m.Pause()
		case n < 40:
			m.Resume()
		case n < 41:
			w.elect(true)
			w.mounts[0].join()
			w.mounts[1].join()
		case n < 70:
			m.step(&m.up)
		default:
			m.step(&m.down)
		}
		w.checkExclusion()
	}
	for _, m := range w.mounts {
		m.Resume()
	}
	w.runTimers()
	mounts, server := w.tables()
	if mounts != server {
		w.t.Fatalf("at rest the mounts have %v and the server %v", mounts, server)
	}
	for _, k := range calls {
		if outcome(k) == errWaits && (!k.req.Wait || mounts.allows(&k.req)) {
			w.t.Fatalf("%+v waits without a reason in %v", k.req, mounts)
		}
		k.Interrupt()
	}
	w.runTimers()
	for owner := range uint64(modelOwners) {
		w.mounts[owner%2].Closed(1, 99, Owner{ID: owner}, anyCaller)
	}
	w.wantEmpty()
}

// runTimers delivers all messages, also those of calls that ask again.
func (w *world) runTimers() {
	for range maxRetries + 2 {
		w.run()
		time.Sleep(time.Millisecond << (maxRetries - 1))
		synctest.Wait()
	}
	w.run()
}

func (w *world) checkExclusion() {
	mounts, server := w.tables()
	for i, m := range w.mounts {
		mode := m.recent[fileKey{ino: 1}]
		other := 1 - i
		if clash(mode, max(w.mounts[other].recent[fileKey{ino: 1}], slices.Max(mounts[other][:]),
			slices.Max(mounts[other+2][:]))) {
			w.t.Fatalf("the delegation %d of mount %d conflicts with the other mount: %v", mode, i, mounts)
		}
	}
	for at := range modelBytes {
		for a := range modelOwners {
			if len(w.server.recovering) == 0 && server[a][at] < mounts[a][at] {
				w.t.Fatalf("the server has %v, less than %v", server, mounts)
			}
			for b := range a {
				if clash(mounts[a][at], mounts[b][at]) {
					w.t.Fatalf("owners %d and %d both have byte %d: %v", a, b, at, mounts)
				}
			}
		}
	}
}

func (r Range) overlaps(o Range) bool { return r.Start <= o.End && o.Start <= r.End }

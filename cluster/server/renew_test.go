// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/quorum"
)

func stay(server.FenceStatus) bool { return true }

// TestFailedRequestIsRenewed lets an agent fail twice and then not answer. The server stays, and
// takes a success that comes while the request shows the error.
func TestFailedRequestIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		fences := server.NewFenceTable(server.FenceOptions{Stay: stay})
		s := v.start(func(o *server.Options) { o.Fences = fences })
		m := v.mount(s, 7, 0, nil)
		must(t, m.open(t.Context()))
		m.l.Close()
		time.Sleep(lostAfter)
		expect := func(after time.Duration, failed bool, failures int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if l := fences.List(); len(l) != 1 || l[0].Error != failed || l[0].Failures != failures || s.Err() != nil {
				t.Fatalf("requests %+v, error of the server %v", l, s.Err())
			}
		}
		for failures := 1; failures <= 2; failures++ {
			must(t, fences.MarkError(7))
			must(t, fences.MarkError(7))
			expect(time.Duration(2*failures-1)*time.Second, true, failures)
			expect(time.Second, false, failures)
		}
		expect(30*time.Second, true, 3)
		must(t, fences.MarkFenced(7))
		time.Sleep(10 * time.Second)
		if l := fences.List(); len(l) != 0 || s.Err() != nil || s.Metrics().Mounts != 0 {
			t.Errorf("requests %+v, error of the server %v", l, s.Err())
		}
		s.Stop()
		v.audit()
	})
}

// unlucky is a fencer that fails at first.
type unlucky struct{ failures atomic.Int32 }

func (f *unlucky) Fence(context.Context, server.Request) error {
	if f.failures.Add(-1) >= 0 {
		return syscall.EIO
	}
	return nil
}

// TestStartOutlastsFailedFences needs five tries to fence an earlier leader.
func TestStartOutlastsFailedFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, began := newVolume(t, 1), time.Now()
		var f unlucky
		f.failures.Store(4)
		s := v.start(func(o *server.Options) {
			o.Fences = server.NewFenceTable(server.FenceOptions{Fencer: &f, Stay: stay})
			o.Suspects = func() ([]quorum.Suspect, bool, error) {
				return []quorum.Suspect{{Rid: 5, Term: 3}}, false, nil
			}
		})
		if took, want := time.Since(began), (2+4+6+8)*time.Second+300*time.Millisecond; took != want {
			t.Errorf("the server started after %v, want %v", took, want)
		}
		s.Stop()
		v.audit()
	})
}

// TestLeaderStopsDuringFence: an earlier leader stops by itself after its request was made. If an
// agent has read the request, it may still cut that mount off, so its answer counts.
func TestLeaderStopsDuringFence(t *testing.T) {
	const stops, answers = 1050 * time.Millisecond, 5 * time.Second
	for _, c := range []struct {
		name   string
		seen   bool
		answer func(*server.FenceTable, format.Rid) error
		start  time.Duration
		mounts int
	}{
		{"no agent", false, nil, 1100 * time.Millisecond, 1},
		{"the agent succeeds", true, (*server.FenceTable).MarkFenced, answers, 0},
		{"the agent fails", true, (*server.FenceTable).MarkError, answers, 1},
		{"the agent hangs", true, nil, 30300 * time.Millisecond, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newVolume(t, 1)
				s := v.start()
				must(t, v.mount(s, 7, 0, nil).open(t.Context()))
				s.Stop()

				began, fences := time.Now(), server.NewFenceTable(server.FenceOptions{Stay: stay})
				if c.seen {
					time.AfterFunc(stops/2, func() { fences.Seen(7) })
				}
				if c.answer != nil {
					time.AfterFunc(answers, func() { _ = c.answer(fences, 7) })
				}
				s = v.start(func(o *server.Options) {
					o.Fences = fences
					o.Suspects = func() ([]quorum.Suspect, bool, error) {
						if time.Since(began) > stops {
							return nil, false, nil
						}
						return []quorum.Suspect{{Rid: 7, Term: 1}}, false, nil
					}
				})
				if took := time.Since(began); took != c.start {
					t.Errorf("the server started after %v, want %v", took, c.start)
				}
				time.Sleep(answers)
				if n := s.Metrics().Mounts; int(n) != c.mounts || len(fences.List()) != 0 {
					t.Errorf("%d mounts, want %d; requests: %+v", n, c.mounts, fences.List())
				}
				s.Stop()
				v.audit()
			})
		})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// limitedServer serves some requests at once, each in a tenth of a second.
type limitedServer struct {
	Throttle
	limit, open, widest, refusals atomic.Int32
}

func (s *limitedServer) serve(context.Context) error {
	n := s.open.Add(1)
	if n > s.limit.Load() {
		s.open.Add(-1)
		s.refusals.Add(1)
		return ErrBusy
	}
	time.Sleep(100 * time.Millisecond)
	if n == 16 {
		s.widest.Store(n)
	}
	s.open.Add(-1)
	return nil
}

// load sends some requests from each of 16 callers.
func (s *limitedServer) load(t *testing.T, requests int) {
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for range requests {
				done, err := s.Do(t.Context(), Read, Options{}, s.serve)
				if err != nil {
					t.Error(err)
					return
				}
				done()
			}
		})
	}
	wg.Wait()
}

func TestThrottleNarrowsAndWidens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s limitedServer
		s.limit.Store(4)
		s.load(t, 20)
		if n := s.refusals.Load(); n == 0 || n >= 16*20 {
			t.Errorf("%d refusals for %d requests", n, 16*20)
		}
		s.limit.Store(100)
		s.load(t, 20)
		if s.widest.Load() != 16 {
			t.Error("the callers never run all at once again")
		}
	})
}

// narrow returns a throttle whose only place is taken until done is called.
func narrow(t *testing.T) (_ *Throttle, done func()) {
	throttle := new(Throttle)
	done, _ = throttle.Do(t.Context(), Read, Options{}, func(context.Context) error { return nil })
	_, err := throttle.Do(t.Context(), Read, Options{Patience: NoPatience},
		func(context.Context) error { return ErrBusy })
	if !errors.Is(err, ErrBusy) {
		t.Fatal(err)
	}
	return throttle, done
}

func TestUrgentRequestGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle, done := narrow(t)
		isUrgent := make(chan bool, 3)
		for _, opts := range []Options{{}, {}, {IsUrgent: true}} {
			go throttle.Do(t.Context(), Read, opts, func(context.Context) error {
				isUrgent <- opts.IsUrgent
				return syscall.ENOENT
			})
			synctest.Wait()
		}
		done()
		if !<-isUrgent {
			t.Error("another request came first")
		}
	})
}

// A caller may need a second request before it reads on in the first one.
func TestIdleRequestStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle, _ := narrow(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := throttle.Do(ctx, Read, Options{}, func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestThatIsAlwaysRefusedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		_, err := throttle.Do(t.Context(), Read, Options{}, func(ctx context.Context) error {
			done, _ := throttle.Do(ctx, Read, Options{}, func(context.Context) error { return nil })
			done()
			return ErrBusy
		})
		if _, isStarved := errors.AsType[Starved](err); !isStarved || !errors.Is(err, ErrBusy) {
			t.Error(err)
		}
	})
}

// flow keeps requests of a direction running, each for a time, until the test ends. It returns the
// number of those that have finished.
func flow(t *testing.T, throttle *Throttle, d Direction, callers int, lasts time.Duration,
	accepts func() (leave func(), ok bool)) *atomic.Int32 {
	finished := new(atomic.Int32)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range callers {
		wg.Go(func() {
			for t.Context().Err() == nil {
				done, err := throttle.Do(t.Context(), d, Options{}, func(ctx context.Context) error {
					leave, ok := accepts()
					if !ok {
						return ErrBusy
					}
					defer leave()
					for range 10 {
						time.Sleep(lasts / 10)
						ReportProgress(ctx)
					}
					return nil
				})
				if err == nil {
					finished.Add(1)
					done()
				}
			}
		})
	}
	return finished
}

func always() (func(), bool) { return func() {}, true }
func never() (func(), bool)  { return nil, false }

func TestSpentLimitLeavesTheOtherDirectionAlone(t *testing.T) {
	for _, spent := range []Direction{Read, Write} {
		synctest.Test(t, func(t *testing.T) {
			var throttle Throttle
			flow(t, &throttle, spent, 8, time.Second, never)
			finished := flow(t, &throttle, 1-spent, 8, 100*time.Millisecond, always)
			time.Sleep(time.Minute)
			if n := finished.Load(); n < 8*600*95/100 {
				t.Errorf("beside a spent limit %d, %d of %d requests have finished", spent, n, 8*600)
			}
		})
	}
}

func TestDirectionsShareOneLimit(t *testing.T) {
	for _, first := range []Direction{Read, Write} {
		synctest.Test(t, func(t *testing.T) {
			var throttle Throttle
			connection := make(chan struct{}, 1)
			accepts := func() (func(), bool) {
				select {
				case connection <- struct{}{}:
					return func() { <-connection }, true
				default:
					return nil, false
				}
			}
			early := flow(t, &throttle, first, 4, 2*time.Second, accepts)
			time.Sleep(5 * time.Second)
			late := flow(t, &throttle, 1-first, 4, 2*time.Second, accepts)
			time.Sleep(2 * time.Minute)
			if early.Load() < 15 || late.Load() < 15 {
				t.Errorf("direction %d has had %d turns, and the other one %d", first, early.Load(), late.Load())
			}
		})
	}
}

func TestReaderWithOtherCopyLeaves(t *testing.T) {
	for _, moving := range []Direction{Read, Write} {
		synctest.Test(t, func(t *testing.T) {
			var throttle Throttle
			flow(t, &throttle, moving, 3, 9*time.Second, always)
			time.Sleep(2 * time.Second)
			began := time.Now()
			opts := Options{IsUrgent: true, Haste: NewHaste()}
			var err error
			isStarved := false
			for ; !isStarved && time.Since(began) < time.Minute; time.Sleep(100 * time.Millisecond) { // as the SDK
				_, err = throttle.Do(t.Context(), Read, opts, func(context.Context) error { return ErrBusy })
				_, isStarved = errors.AsType[Starved](err)
			}
			if took := time.Since(began); !isStarved || !errors.Is(err, ErrBusy) || took > 4*time.Second {
				t.Errorf("beside direction %d, the reader gets %v after %v", moving, err, took)
			}
		})
	}
}

func TestReaderWaitsBehindItsOwnRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s limitedServer
		s.limit.Store(1)
		opts := Options{IsUrgent: true, Haste: NewHaste()}
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				done, err := s.Do(t.Context(), Read, opts, s.serve)
				if err != nil {
					t.Error(err)
					return
				}
				done()
			})
		}
		wg.Wait()
	})
}

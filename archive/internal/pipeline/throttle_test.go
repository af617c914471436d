// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pipeline

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/traits"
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
		return traits.ErrBusy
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
				done, err := s.Do(t.Context(), s.serve)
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
	done, _ = throttle.Do(t.Context(), func(context.Context) error { return nil })
	_, err := throttle.Do(traits.Hasty(t.Context()), func(context.Context) error { return traits.ErrBusy })
	if !errors.Is(err, traits.ErrBusy) {
		t.Fatal(err)
	}
	return throttle, done
}

func TestUrgentRequestGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle, done := narrow(t)
		isUrgent := make(chan bool, 3)
		for _, ctx := range []context.Context{t.Context(), t.Context(), traits.Urgent(t.Context())} {
			go throttle.Do(ctx, func(context.Context) error {
				isUrgent <- traits.IsUrgent(ctx)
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
		if _, err := throttle.Do(ctx, func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestThatIsAlwaysRefusedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		_, err := throttle.Do(t.Context(), func(ctx context.Context) error {
			done, _ := throttle.Do(ctx, func(context.Context) error { return nil })
			done()
			return traits.ErrBusy
		})
		if _, isStarved := errors.AsType[Starved](err); !isStarved || !errors.Is(err, traits.ErrBusy) {
			t.Error(err)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"slices"
	"sync"
	"time"
)

// streams limits the transfers of a program. Waiting transfers take their turns in the order of
// their positions, from the last one on and then from the start again, so a tape moves one way and
// no transfer starves.
type streams struct {
	mu      sync.Mutex
	free    int     // guarded by mu
	last    string  // the position of the last transfer that has started; guarded by mu
	waiting []*turn // the oldest turn comes first; guarded by mu
}

type turn struct {
	position string
	granted  chan struct{}
}

// acquire waits for a stream, which the caller must release. delay is as for [keepWaiting].
func (s *streams) acquire(ctx context.Context, position string, delay time.Duration) error {
	t := &turn{position, make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, t)
	s.grantLocked()
	s.mu.Unlock()
	defer keepWaiting(ctx, delay)()
	select {
	case <-t.granted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.waiting, t); i >= 0 {
		s.waiting = slices.Delete(s.waiting, i, i+1)
	} else {
		s.free++
		s.grantLocked()
	}
	return ended(ctx)
}

func (s *streams) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	s.grantLocked()
}

func (s *streams) isWanted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting) > 0
}

// The caller holds s.mu.
func (s *streams) grantLocked() {
	if s.free == 0 || len(s.waiting) == 0 {
		return
	}
	best := 0
	for i, t := range s.waiting {
		b := s.waiting[best].position
		if isAhead := t.position > s.last; isAhead != (b > s.last) {
			if isAhead {
				best = i
			}
		} else if t.position < b {
			best = i
		}
	}
	t := s.waiting[best]
	s.free, s.last, s.waiting = s.free-1, t.position, slices.Delete(s.waiting, best, best+1)
	close(t.granted)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"sync"
	"syscall"
)

// userTurns is how many tree calls of one user run at once. Each needs up to 4 MiB.
const userTurns = 8

// Turns lets each user have only a few calls under way that need much memory. Users do not wait for
// each other. Its methods may be called from any goroutine.
type Turns struct {
	Waits *Waits // may be nil

	users slots
}

// Take waits for a turn for a thread of a user. It fails with EINTR if ctx ends the wait, and with
// EAGAIN if the user has too many calls that wait.
func (t *Turns) Take(ctx context.Context, thread int32, user uint32) (release func(), err error) {
	if release, ok := t.users.tryAcquire(user, userTurns); ok {
		return release, nil
	}
	w, err := t.Waits.Begin(thread, HandlerBytes)
	if err != nil {
		return nil, err
	}
	defer w.End()
	return t.users.acquire(ctx, user, userTurns)
}

// slots is a semaphore for each user. All calls must give the same size.
type slots struct {
	mu    sync.Mutex
	users map[uint32]*user // guarded by mu
}

type user struct {
	slots chan struct{}
	calls int // counts the calls that have a slot or wait for one
}

// acquire waits for a slot of a user.
func (s *slots) acquire(ctx context.Context, id uint32, size int) (release func(), err error) {
	u := s.enter(id, size)
	select {
	case u.slots <- struct{}{}:
		return func() { s.release(id, u) }, nil
	case <-ctx.Done():
		s.leave(id, u)
		return nil, syscall.EINTR
	}
}

func (s *slots) tryAcquire(id uint32, size int) (release func(), ok bool) {
	u := s.enter(id, size)
	select {
	case u.slots <- struct{}{}:
		return func() { s.release(id, u) }, true
	default:
		s.leave(id, u)
		return nil, false
	}
}

func (s *slots) release(id uint32, u *user) {
	<-u.slots
	s.leave(id, u)
}

func (s *slots) enter(id uint32, size int) *user {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users == nil {
		s.users = make(map[uint32]*user)
	}
	if s.users[id] == nil {
		s.users[id] = &user{slots: make(chan struct{}, size)}
	}
	u := s.users[id]
	u.calls++
	return u
}

func (s *slots) leave(id uint32, u *user) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.calls--
	if u.calls == 0 {
		delete(s.users, id)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"slices"
	"sync"
	"time"
)

// FairSlots limits how many tasks run at once. One user can have all ordinary slots. A user that
// has none gets one of the spare slots, and so does not wait for the long tasks of others. A slot
// that becomes free goes to the waiting user that has the fewest, and among those to the user that
// has waited longest since the last one.
type FairSlots struct {
	ordinary, spare int

	mu      sync.Mutex
	users   map[uint32]*slotUser // the users that have a slot or wait; guarded by mu
	waiting []*slotUser          // the waiting users, in the order of their turns; guarded by mu
	running int                  // guarded by mu
}

type slotUser struct {
	running int
	tasks   []chan struct{} // one channel for each waiting task, closed when the task has a slot
}

// NewFairSlots returns free slots.
func NewFairSlots(ordinary, spare int) *FairSlots {
	return &FairSlots{ordinary: ordinary, spare: spare, users: make(map[uint32]*slotUser)}
}

// Acquire waits for a slot, and returns the function that gives it back.
func (s *FairSlots) Acquire(user uint32) (release func()) {
	granted := s.enqueue(user)
	<-granted
	return func() { s.leave(user, granted) }
}

// AcquireUnless is Acquire that calls givesUp at intervals while it waits. If that returns true,
// the result is nil.
func (s *FairSlots) AcquireUnless(user uint32, interval time.Duration, givesUp func() bool) (release func()) {
	granted := s.enqueue(user)
	for {
		select {
		case <-granted:
			return func() { s.leave(user, granted) }
		case <-time.After(interval):
		}
		if givesUp() {
			s.leave(user, granted)
			return nil
		}
	}
}

// enqueue returns a channel that is closed when the task has a slot.
func (s *FairSlots) enqueue(user uint32) chan struct{} {
	granted := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.users[user]
	if u == nil {
		u = new(slotUser)
		s.users[user] = u
	}
	if u.tasks = append(u.tasks, granted); len(u.tasks) == 1 {
		s.waiting = append(s.waiting, u)
	}
	s.grantLocked()
	return granted
}

// leave gives up the slot of a task, or its place in the line.
func (s *FairSlots) leave(user uint32, task chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.users[user]
	if i := slices.Index(u.tasks, task); i >= 0 {
		u.tasks = slices.Delete(u.tasks, i, i+1)
	} else {
		s.running--
		u.running--
	}
	if len(u.tasks) == 0 {
		s.waiting = slices.DeleteFunc(s.waiting, func(other *slotUser) bool { return other == u })
	}
	if u.running == 0 && len(u.tasks) == 0 {
		delete(s.users, user)
	}
	s.grantLocked()
}

// The caller holds s.mu.
func (s *FairSlots) grantLocked() {
	for len(s.waiting) > 0 {
		u := slices.MinFunc(s.waiting, func(a, b *slotUser) int { return a.running - b.running })
		if s.running >= s.ordinary+s.spare || s.running >= s.ordinary && u.running > 0 {
			return
		}
		close(u.tasks[0])
		u.tasks = u.tasks[1:]
		u.running++
		s.running++
		s.waiting = slices.DeleteFunc(s.waiting, func(other *slotUser) bool { return other == u })
		if len(u.tasks) > 0 {
			s.waiting = append(s.waiting, u)
		}
	}
}

// InUse reports whether a task has a slot.
func (s *FairSlots) InUse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running > 0
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"time"

	"scoutfs/base/syncs"
)

// The search runs the rules as they are, with their loops and waits. Each thread, request and task
// of the rules is a coroutine, so only one of them runs at a time. Coroutines cannot be copied, so
// the search reaches a state again by repeating the choices that led to it.
//
// It tries all orders of these events: an application makes a call, a thread wakes in the kernel,
// the daemon takes a request, changes the file, replies or sends a notification, and the server
// begins a revocation. The code between two events is atomic. Time passes only when no event is
// possible, or when a program says so.

// task is a thread in the kernel, or a goroutine of a daemon.
type task struct {
	m    *mount
	name string
	run  func()
	co   *coroutine // nil before the first step
	done bool

	past     uint64 // a hash of what the task has done and seen, which stands for its variables
	pollBase uint64 // past at its first pause in a correction, or 0
	forks    int    // tasks that it has started since, up to modelStats

	doing    string      // what it does next, or waits for
	ready    func() bool // nil: it does not wait
	deadline time.Time   // of the wait; zero: none
	polls    bool        // the deadline is that of a short pause in a loop
	event    bool        // the search chooses when it continues; otherwise it does so at once
	asleep   bool        // it waits in the kernel
}

// scheduler runs the tasks of one world. It implements [Tasks].
type scheduler struct {
	tasks   []*task
	current *task
	spare   []*coroutine

	began    time.Time
	idle     time.Duration // since the last event
	fine     bool          // each call of preempt is an event too
	settling bool          // there are no events: tasks run in the order of their creation
	over     bool          // tasks have to unwind

	observable func() uint64 // what a task that polls may be waiting for
	wrong      string        // the first violation
	trace      *strings.Builder
}

// coroutine runs one task after the other, since a new one would have to grow its stack.
type coroutine struct {
	task   *task
	resume func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
}

type unwind struct{}

func newCoroutine() *coroutine {
	c := new(coroutine)
	c.resume, c.stop = iter.Pull(func(yield func(struct{}) bool) {
		c.yield = yield
		for c.runTask(); yield(struct{}{}); {
			c.runTask()
		}
	})
	return c
}

func (c *coroutine) runTask() {
	defer func() {
		c.task.done = true
		if r := recover(); r != nil && r != (unwind{}) {
			panic(r)
		}
	}()
	c.task.run()
}

var hashSeed = maphash.MakeSeed()

func mix[T ~int | ~uint8 | ~int32 | ~int64 | ~uint64](h uint64, values ...T) uint64 {
	for _, v := range values {
		h = (h ^ uint64(v) + 0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9
		h ^= h >> 29
	}
	return h
}

func flags(list ...bool) (n int) {
	for i, b := range list {
		if b {
			n |= 1 << i
		}
	}
	return n
}

// note records values that the current task keeps in its variables.
func (s *scheduler) note(values ...int) { s.current.past = mix(s.current.past, values...) }

func (s *scheduler) logf(format string, args ...any) {
	if s.trace != nil && s.wrong == "" {
		fmt.Fprintf(s.trace, "%s %-12s %s\n", s.current.m.name, s.current.name, fmt.Sprintf(format, args...))
	}
}

func (s *scheduler) failf(format string, args ...any) {
	if s.wrong == "" {
		s.wrong = fmt.Sprintf(format, args...)
	}
}

func (s *scheduler) start(m *mount, name string, past uint64, run func()) *task {
	t := &task{m: m, name: name, past: past, run: run}
	s.tasks = append(s.tasks, t)
	return t
}

// Go implements [Tasks].
func (s *scheduler) Go(fn func()) { s.fork(fn) }

func (s *scheduler) fork(fn func()) *task {
	t := s.current
	t.past = mix(t.past, 1)
	if t.pollBase != 0 {
		t.forks = min(t.forks+1, modelStats)
	}
	return s.start(t.m, t.name, mix(t.past, 2), fn)
}

// park blocks the current task.
func (s *scheduler) park(doing string, ready func() bool, event bool) {
	t := s.current
	t.doing, t.ready, t.event = doing, ready, event && !t.m.quiet
	if !s.over {
		t.co.yield(struct{}{})
	}
	if s.over {
		panic(unwind{})
	}
	t.deadline, t.polls, t.asleep = time.Time{}, false, false
}

func (s *scheduler) pass(label string) {
	s.current.past = mix(s.current.past, maphash.String(hashSeed, label))
}

// step makes what follows an event.
func (s *scheduler) step(label string) {
	s.pass(label)
	if !s.settling && !s.current.m.quiet {
		s.park(label, nil, true)
	}
}

// preempt is step in fine worlds only.
func (s *scheduler) preempt(label string) {
	if s.fine {
		s.step(label)
	}
}

// await blocks a task of the daemon until ready returns true.
func (s *scheduler) await(label string, ready func() bool) {
	s.pass(label)
	if !ready() {
		s.park(label, ready, false)
	}
}

// sleep is await in the kernel. The wakeup is an event.
func (s *scheduler) sleep(label string, ready func() bool) {
	s.pass(label)
	if !ready() {
		s.logf("waits for %s", label)
		s.current.asleep = true
		s.park(label, ready, true)
	}
}

// awaitWithin is await with a time limit.
func (s *scheduler) awaitWithin(limit time.Duration, label string, ready func() bool) {
	s.pass(label)
	if !ready() {
		if limit >= 0 {
			s.current.deadline = time.Now().Add(limit)
		}
		s.park(label, ready, false)
	}
}

// Wait implements [Tasks]. A short pause also finishes when anything has changed that the task may
// be polling for.
func (s *scheduler) Wait(limit time.Duration, a, b <-chan struct{}) {
	if a != nil && limit != kernelPoll || b != nil || limit >= listingWait.Duration {
		s.awaitWithin(limit, "another task", func() bool { return syncs.IsClosed(a) || syncs.IsClosed(b) })
		if limit >= time.Second && !syncs.IsClosed(a) && !syncs.IsClosed(b) {
			s.failf("deadlock: only a time limit ends the wait of %s", s.current.name)
		}
		return
	}
	if limit == firstPoll { // each of these polls takes the lock, so two mounts would never let time pass
		s.step("waits for an earlier append")
		time.Sleep(firstPartWait.Duration + limit)
		return
	}
	t, was := s.current, s.observable()
	if limit == kernelPoll { // each round of a correction is the same, or there would be no end of states
		t.pollBase = cmp.Or(t.pollBase, t.past)
		t.past = mix(t.pollBase, t.forks, flags(a != nil))
	}
	t.polls = true
	s.awaitWithin(limit, "a change", func() bool { return syncs.IsClosed(a) || s.observable() != was })
}

func (t *task) canRun() bool {
	return t.ready == nil || t.ready() || !t.deadline.IsZero() && !time.Now().Before(t.deadline)
}

func (s *scheduler) resume(t *task) {
	if t.co == nil {
		if n := len(s.spare); n > 0 {
			t.co, s.spare = s.spare[n-1], s.spare[:n-1]
		} else {
			t.co = newCoroutine()
		}
		t.co.task = t
	}
	s.current = t
	t.co.resume()
	if t.done {
		s.spare = append(s.spare, t.co)
		s.tasks = slices.DeleteFunc(s.tasks, func(x *task) bool { return x == t })
	}
}

// events runs what needs no choice, and appends the tasks among which the search has to choose. It
// appends none if all tasks have finished, or after a violation.
func (s *scheduler) events(list []*task) []*task {
	for s.wrong == "" && len(s.tasks) > 0 {
		i := slices.IndexFunc(s.tasks, func(t *task) bool { return (!t.event || s.settling) && t.canRun() })
		if i >= 0 {
			s.resume(s.tasks[i])
			continue
		}
		for _, t := range s.tasks {
			if t.canRun() {
				list = append(list, t)
			}
		}
		if len(list) > 0 {
			s.idle = 0
			break
		}
		s.passTime()
	}
	return list
}

// passTime waits for the next deadline. The rules have limits of a second for what should never
// happen, so a wait of that length counts as a deadlock.
func (s *scheduler) passTime() {
	pause := time.Second
	for _, t := range s.tasks {
		if t.polls {
			pause = min(pause, max(time.Until(t.deadline), s.idle))
		} else if !t.deadline.IsZero() {
			pause = min(pause, time.Until(t.deadline))
		}
	}
	if s.idle += pause; s.idle < time.Second {
		time.Sleep(pause)
		return
	}
	var waits []string
	for _, t := range s.tasks {
		waits = append(waits, fmt.Sprintf("%s %s waits for %s", t.m.name, t.name, t.doing))
	}
	s.failf("deadlock: %s", strings.Join(waits, "; "))
}

// settle runs the tasks to their end in one order.
func (s *scheduler) settle() {
	s.settling = true
	s.events(nil)
	s.settling, s.idle = false, 0
}

// abort unwinds all tasks.
func (s *scheduler) abort() {
	for s.over = true; len(s.tasks) > 0; {
		if t := s.tasks[0]; t.co != nil {
			s.resume(t)
		} else {
			s.tasks = s.tasks[1:]
		}
	}
}

func (s *scheduler) stopCoroutines() {
	for _, c := range s.spare {
		c.stop()
	}
}

// since is a time as a part of the state.
func (s *scheduler) since(t time.Time) int64 { return max(int64(t.Sub(s.began)), -1) }

func (s *scheduler) hash() uint64 {
	h := uint64(s.since(time.Now()))
	for _, t := range s.tasks {
		h += mix(t.past, s.since(t.deadline))
	}
	return h
}

// result is what a search has found.
type result struct {
	states int
	wrong  string // the first violation, or ""
	trace  string // the events that led to it
}

// maxDepth is more events than the threads of any scenario need.
const maxDepth = 400

// search tries all orders of events, depth first. It must run in fake time. It knows a state by a
// hash of 64 bits.
func search(sc *scenario) result {
	w := new(world)
	return w.explore(w, func(trace *strings.Builder) { w.begin(sc, trace) })
}

// model is what runs on a scheduler.
type model interface {
	hash() uint64
	finish()
}

func (s *scheduler) explore(m model, begin func(trace *strings.Builder)) result {
	defer s.stopCoroutines()
	type choice struct{ taken, of int }
	var path []choice
	var events []*task
	seen := make(map[uint64]bool)
	run := func(trace *strings.Builder) {
		begin(trace)
		defer s.abort()
		for depth := 0; ; depth++ {
			if events = s.events(events[:0]); len(events) == 0 {
				m.finish()
				return
			}
			if depth == len(path) {
				h := m.hash()
				if seen[h] {
					return
				}
				seen[h], path = true, append(path, choice{0, len(events)})
			}
			if depth == maxDepth {
				s.failf("the threads do not finish")
				return
			}
			if path[depth].of != len(events) {
				panic("the same choices have led to another state")
			}
			s.resume(events[path[depth].taken])
		}
	}
	for {
		run(nil)
		if s.wrong != "" {
			var trace strings.Builder
			run(&trace)
			return result{len(seen), s.wrong, trace.String()}
		}
		for len(path) > 0 && path[len(path)-1].taken == path[len(path)-1].of-1 {
			path = path[:len(path)-1]
		}
		if len(path) == 0 {
			return result{states: len(seen)}
		}
		path[len(path)-1].taken++
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package pipeline lets the steps of a transfer overlap: the reads of a file, the frames that are
// compressed, the parts of an upload and the ranges of an object.
//
//	transfer -> Queue -> Step, Step, Step ... -> their results, in the same order
//	              |
//	           Streams   how many steps of all transfers of one kind run at once
//	              |
//	            Host     how much memory the steps of the whole process have
//
// A transfer can always have one step. It gets further steps only while streams and memory are
// free, and waits for a stream no longer than for its own oldest step. So a transfer that stands
// still stops no other.
package pipeline

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Streams limits the steps of the transfers that share it.
type Streams struct {
	host   *Host
	budget int64
	taken  chan struct{}
	steps  atomic.Int64 // the steps of all queues that [Queue.Next] has not returned

	// Sharing says how transfers share the streams. It must be set before the first one begins.
	Sharing Sharing

	mu     sync.Mutex
	queues []*Queue // the open ones, the oldest first; guarded by mu
}

// Sharing says which of several transfers may work ahead.
type Sharing int

const (
	// FirstCome gives a free stream to any transfer.
	FirstCome Sharing = iota
	// OldestFirst lets a transfer work ahead only while no older one waits for room. So transfers
	// finish one after the other, and not all together at the end.
	OldestFirst
	// HalfEach gives a transfer at most half as many steps as there are streams while it is not
	// alone. It is for steps whose results wait in memory for a slower consumer.
	HalfEach
	// Evenly lets a transfer exceed an equal share of the steps only while all transfers together
	// have fewer steps than there are streams. So results do not pile up before a slower consumer.
	// A transfer within these limits gets the next stream that becomes free.
	Evenly
)

// mayWorkAhead reports whether a transfer may have another step, if a stream and memory are free.
func (s *Streams) mayWorkAhead(q *Queue) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(q.steps) >= s.Width():
		return false
	case s.Sharing == OldestFirst:
		older := s.queues[:slices.Index(s.queues, q)]
		return !slices.ContainsFunc(older, func(other *Queue) bool { return other.isFull.Load() })
	case s.Sharing == HalfEach:
		return len(s.queues) == 1 || len(q.steps) < s.Width()/2
	case s.Sharing == Evenly:
		return len(q.steps) < s.Width()/len(s.queues) || int(s.steps.Load()) < s.Width()
	}
	return true
}

// setOpen enters a queue into the list, or removes it.
func (s *Streams) setOpen(q *Queue, isOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.queues, q)
	if isOpen && i < 0 {
		s.queues = append(s.queues, q)
	} else if !isOpen && i >= 0 {
		s.queues = slices.Delete(s.queues, i, i+1)
	}
}

// NewStreams returns a number of streams. Their transfers work ahead while all steps of the host
// have less memory than the budget, in bytes.
func (h *Host) NewStreams(n int, budget int64) *Streams {
	return &Streams{host: h, budget: budget, taken: make(chan struct{}, n)}
}

// Width returns the number of streams.
func (s *Streams) Width() int { return cap(s.taken) }

// Budget returns the budget of [Host.NewStreams].
func (s *Streams) Budget() int64 { return s.budget }

func (s *Streams) tryTake() bool {
	select {
	case s.taken <- struct{}{}:
		return true
	default:
		return false
	}
}

// takeAhead reports whether it has taken a stream for a transfer that would otherwise wait for its
// oldest step. Without this wait, the streams that others free meanwhile would stay unused.
func (s *Streams) takeAhead(oldest *Step) bool {
	isTaken := s.tryTake()
	if isTaken || s.Sharing != Evenly {
		return isTaken
	}
	select {
	case s.taken <- struct{}{}:
		return true
	case <-oldest.done:
		return false
	}
}

// await reports whether it has taken a stream. The callers that wait get streams in their order.
func (s *Streams) await(ctx context.Context, limit time.Duration) bool {
	if s.tryTake() {
		return true
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case s.taken <- struct{}{}:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// Queue is the steps of one transfer. One goroutine uses it.
type Queue struct {
	// Patience is how long the only step of the transfer waits for a stream. It then runs without
	// one, since the steps that have the streams may hang for minutes.
	Patience time.Duration

	streams *Streams
	steps   []*Step     // the oldest comes first
	last    *Step       // the step whose result the caller has
	isFull  atomic.Bool // the last call of Add has returned nil
}

// NewQueue starts a transfer. The caller must close the queue.
func (s *Streams) NewQueue() *Queue { return &Queue{Patience: 5 * time.Second, streams: s} }

// Step is a piece of work with its memory.
type Step struct {
	// Buffer has arbitrary bytes at first.
	Buffer []byte

	streams   *Streams
	hasStream bool
	memory    *[]byte // nil if the buffer must not be used again
	charge    int64
	done      chan struct{}
	data      []byte
	err       error
}

// Len returns how many steps [Queue.Next] has not returned yet.
func (q *Queue) Len() int { return len(q.steps) }

// IsReady reports whether [Queue.Next] has a result at once.
func (q *Queue) IsReady() bool {
	if len(q.steps) == 0 {
		return false
	}
	select {
	case <-q.steps[0].done:
		return true
	default:
		return false
	}
}

// Add adds a step with a buffer of a size, for which the caller must call [Step.Go] or
// [Step.Finish]. It returns nil if the transfer cannot work further ahead, but never for an empty
// queue. It may wait for as long as [Queue.Next] would.
func (q *Queue) Add(ctx context.Context, size int) *Step {
	step := q.add(ctx, size)
	q.isFull.Store(step == nil)
	return step
}

func (q *Queue) add(ctx context.Context, size int) *Step {
	q.dropLast()
	s, charge := q.streams, int64(roundUp(size))
	hasStream := true
	switch {
	case len(q.steps) == 0:
		s.setOpen(q, true)
		hasStream = s.await(ctx, q.Patience)
		s.host.used.Add(charge)
	case !s.mayWorkAhead(q) || !s.host.tryCharge(charge, s.budget):
		return nil
	case !s.takeAhead(q.steps[0]):
		s.host.used.Add(-charge)
		return nil
	}
	memory := allocate(size)
	step := &Step{
		Buffer: (*memory)[:size], streams: s, hasStream: hasStream, memory: memory, charge: charge,
		done: make(chan struct{}),
	}
	q.steps = append(q.steps, step)
	s.steps.Add(1)
	return step
}

// Go does the work of a step on another goroutine.
func (s *Step) Go(work func() ([]byte, error)) {
	go func() { s.Finish(work()) }()
}

// Finish gives a step its result, and frees its stream.
func (s *Step) Finish(data []byte, err error) {
	s.data = data
	s.err = err
	if s.hasStream {
		<-s.streams.taken
	}
	close(s.done)
}

// Keep leaves the buffer to the garbage collector, because others read it for an unknown time.
func (s *Step) Keep() { s.memory = nil }

// Next waits for the oldest step, and returns its result. The bytes are valid until the next call
// of any method of the queue that changes it.
func (q *Queue) Next() ([]byte, error) {
	q.dropLast()
	q.last = q.steps[0]
	q.steps[0] = nil
	q.steps = q.steps[1:]
	<-q.last.done
	q.streams.steps.Add(-1)
	return q.last.data, q.last.err
}

func (q *Queue) dropLast() {
	if q.last == nil {
		return
	}
	q.streams.host.used.Add(-q.last.charge)
	if q.last.memory != nil {
		recycle(q.last.memory)
	}
	q.last = nil
}

// Close waits for all steps, and frees their memory.
func (q *Queue) Close() {
	q.streams.setOpen(q, false)
	for len(q.steps) > 0 {
		_, _ = q.Next()
	}
	q.dropLast()
}

// Loose returns a few streams for a transfer that belongs to no destination of a policy.
func Loose() *Streams { return new(Host).NewStreams(4, minBudget) }

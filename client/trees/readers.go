// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	readerCount = 16 // the goroutines that wait for a slow source at once

	// A job is slow if it takes longer than slowJob, and a nanosecond for each byte that it reads.
	// A slow job adds slowWeight to the score and a fast one takes 1 away, so a source counts as
	// slow while more than a fifth of its jobs are.
	slowJob    = 250 * time.Microsecond
	slowWeight = 4
	slowScore  = 2 * slowWeight
	maxScore   = 16 * slowWeight

	// minDescriptors is the least [draftLimit] that leaves enough descriptors for reading ahead.
	minDescriptors = 256
)

// readers run the jobs of a walk ahead of it while its source is slow. For a source in memory, the
// handover would cost more than the job, so the walk then runs each job itself.
type readers struct {
	score   atomic.Int32
	jobs    chan func() // nil until the first job starts
	running sync.WaitGroup
}

// job makes calls to the source, and returns how many bytes of contents it has read.
type job func() (bytes int)

func (r *readers) areNeeded() bool {
	return r.score.Load() >= slowScore && draftLimit() >= minDescriptors
}

// run runs a job on the calling goroutine. Of two updates of the score at once, one may be lost.
func (r *readers) run(j job) {
	start := time.Now()
	bytes := j()
	change := int32(-1)
	if time.Since(start) > slowJob+time.Duration(bytes) {
		change = slowWeight
	}
	r.score.Store(min(max(r.score.Load()+change, 0), maxScore))
}

// start hands a job to a reader, and returns a channel that is closed when the job is done.
func (r *readers) start(j job) <-chan struct{} {
	if r.jobs == nil {
		r.jobs = make(chan func(), maxSteps)
		for range readerCount {
			r.running.Go(r.serve)
		}
	}
	done := make(chan struct{})
	r.jobs <- func() {
		r.run(j)
		close(done)
	}
	return done
}

func (r *readers) serve() {
	defer holdSignals()()
	for run := range r.jobs {
		run()
	}
}

func (r *readers) stop() {
	if r.jobs != nil {
		close(r.jobs)
		r.running.Wait()
	}
}

// maxSteps is how far the walk may be ahead of what it has yielded. A step can hold a small file.
const maxSteps = 64

// steps keeps the results of a walk in their order, although the readers finish in any order.
type steps []step

type step struct {
	ready  <-chan struct{} // nil if the step waits only for those before it
	finish func()
}

// add calls finish after ready is closed and all earlier steps have finished.
func (s *steps) add(ready <-chan struct{}, finish func()) {
	if ready == nil && len(*s) == 0 {
		finish()
		return
	}
	*s = append(*s, step{ready, finish})
	s.shorten(maxSteps)
}

// shorten finishes the oldest steps until at most n remain.
func (s *steps) shorten(n int) {
	for len(*s) > n {
		first := (*s)[0]
		*s = (*s)[1:]
		if first.ready != nil {
			<-first.ready
		}
		first.finish()
	}
}

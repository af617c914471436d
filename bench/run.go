// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"

	"golang.org/x/sys/unix"
)

// Direction is the group of an operation in fio's report.
type Direction int

const (
	Read  Direction = iota // reads, and operations that change nothing
	Write                  // writes, and operations that change something
)

// Stats are the operations of one direction.
type Stats struct {
	Ops, Bytes uint64
	Lat        Histogram
}

// Result is the result of a job.
type Result struct {
	Job     *Job
	Dirs    [2]Stats
	Elapsed time.Duration
	User    time.Duration // CPU time of the process
	System  time.Duration
	Allocs  uint64             // heap allocations of the process
	Extra   map[string]float64 // further figures of the engine, by name

	// Rates are the operations a second in each RateStep of the run, of all workers of the job.
	Rates []float64

	live atomic.Uint64 // operations so far
}

// RateStep is the time between two of [Result.Rates].
const RateStep = 100 * time.Millisecond

// Ops is the number of operations of both directions.
func (r *Result) Ops() uint64 { return r.Dirs[Read].Ops + r.Dirs[Write].Ops }

// Rate is operations per second.
func (r *Result) Rate() float64 { return float64(r.Ops()) / r.Elapsed.Seconds() }

// step is the result of one call of a worker.
type step struct {
	dir   Direction
	ops   int
	bytes int
	took  time.Duration // the latency of each operation
}

// worker does the operations of a job, on one goroutine. It returns io.EOF when the job's work is
// done; with TimeBased it starts again instead.
type worker interface {
	step() (step, error)
}

// verifier is a worker that checks its writes after the measurement, if its job verifies.
type verifier interface {
	readBack() error
}

// engine makes the workers of a job; close releases their resources.
type engine struct {
	workers []worker
	close   func() error
	// ownTime: the sum of the steps' times counts, not wall time.
	ownTime bool
	// extra, if not nil, adds figures after the run.
	extra func(map[string]float64) error
}

// openers open engines by name.
var openers = map[string]func(ctx context.Context, j *Job) (*engine, error){
	"device": openDevice,
	"btree":  openBtree,
	"commit": openCommit,
	"volume": openVolume,
	"path":   openPath,

	"archive": openArchive,
}

// Progress is told every [RateStep] how many operations were done so far.
type Progress func(ops uint64, took time.Duration)

// Run does a job. It blocks until the job has ended or ctx is done. There is one result, or with
// Job.Each as many as NumJobs. show may be nil.
func Run(ctx context.Context, j *Job, show Progress) ([]*Result, error) {
	e, err := openers[j.Engine](ctx, j)
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w", j.Name, err)
	}
	results, err := drive(ctx, j, e, show)
	if e.close != nil {
		err = errors.Join(err, e.close())
	}
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w", j.Name, err)
	}
	return results, nil
}

// drive runs the workers of an engine to their end.
func drive(ctx context.Context, j *Job, e *engine, show Progress) ([]*Result, error) {
	runtime.GC()
	if j.Runtime > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, j.Runtime)
		defer cancel()
	}
	parts := make([]*Result, len(e.workers))
	errs := make([]error, len(e.workers))
	before := measureProcess()
	var wg sync.WaitGroup
	for i, w := range e.workers {
		parts[i] = &Result{Job: j}
		wg.Go(func() { errs[i] = loop(ctx, w, parts[i]) })
	}
	rates := watch(parts, &wg, show)
	used := measureProcess().minus(before)
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	for _, w := range e.workers {
		if v, ok := w.(verifier); ok {
			if err := v.readBack(); err != nil {
				return nil, err
			}
		}
	}
	if e.ownTime {
		used.at = 0
		for _, p := range parts {
			used.at += int64(p.Dirs[Read].Lat.sum+p.Dirs[Write].Lat.sum) / int64(len(parts))
		}
	}
	results := combine(j, parts, used)
	for _, r := range results {
		r.Rates = rates
	}
	if e.extra != nil {
		results[0].Extra = make(map[string]float64)
		if err := e.extra(results[0].Extra); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// watch waits for the workers, and notes how many operations they do in each [RateStep].
func watch(parts []*Result, workers *sync.WaitGroup, show Progress) (rates []float64) {
	ended := make(chan struct{})
	go func() { workers.Wait(); close(ended) }()
	tick := time.NewTicker(RateStep)
	defer tick.Stop()
	start, last := time.Now(), uint64(0)
	for {
		select {
		case <-ended:
			return rates
		case <-tick.C:
		}
		var now uint64
		for _, p := range parts {
			now += p.live.Load()
		}
		steps := max(int(time.Since(start)/RateStep)-len(rates), 1) // a busy process misses ticks
		for range steps {
			rates = append(rates, float64(now-last)/RateStep.Seconds()/float64(steps))
		}
		last = now
		if show != nil {
			show(now, time.Since(start))
		}
	}
}

// loop drives one worker.
func loop(ctx context.Context, w worker, r *Result) (err error) {
	if stream, ok := w.(*streamWorker); ok {
		defer func() { err = errors.Join(err, stream.end()) }()
	}
	done, start, total := ctx.Done(), time.Now(), step{}
	for first := true; ; first = false {
		select {
		case <-done:
			if !first { // a short runtime can be over before a busy machine starts the worker
				return nil
			}
		default:
		}
		s, err := w.step()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		d := &r.Dirs[s.dir]
		d.Ops += uint64(s.ops)
		d.Bytes += uint64(s.bytes)
		d.Lat.Add(s.took, s.ops)
		total.ops, total.bytes = total.ops+s.ops, total.bytes+s.bytes
		r.Job.pace(ctx, start, &total)
		r.live.Add(uint64(s.ops))
	}
}

// pace waits while a worker is ahead of its job's rate.
func (j *Job) pace(ctx context.Context, start time.Time, total *step) {
	var due time.Duration
	if j.Rate > 0 {
		due = time.Duration(float64(total.bytes) / float64(j.Rate) * float64(time.Second))
	}
	if j.RateIOPS > 0 {
		due = max(due, time.Duration(float64(total.ops)/float64(j.RateIOPS)*float64(time.Second)))
	}
	if due == 0 { // reading the clock would add some percent to short operations
		return
	}
	if ahead := due - time.Since(start); ahead > 0 {
		syncs.Sleep(ctx, ahead)
	}
}

// combine makes the job's results of those of its workers, and divides the measurements of the
// whole process among them.
func combine(j *Job, parts []*Result, used usage) []*Result {
	n := 1
	if j.Each {
		n = j.NumJobs
	}
	results := make([]*Result, n)
	for i := range results {
		results[i] = &Result{
			Job: j, Elapsed: time.Duration(used.at), User: used.user / time.Duration(n),
			System: used.system / time.Duration(n), Allocs: used.mallocs / uint64(n),
		}
	}
	for i, p := range parts {
		r := results[i*n/len(parts)]
		for d := range p.Dirs {
			r.Dirs[d].Ops += p.Dirs[d].Ops
			r.Dirs[d].Bytes += p.Dirs[d].Bytes
			r.Dirs[d].Lat.merge(&p.Dirs[d].Lat)
		}
	}
	return results
}

// usage is the resource usage of a process.
type usage struct {
	at           int64 // ns
	user, system time.Duration
	mallocs      uint64
}

func (u usage) minus(b usage) usage {
	return usage{u.at - b.at, u.user - b.user, u.system - b.system, u.mallocs - b.mallocs}
}

var epoch = time.Now()

func measureProcess() usage {
	var r unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &r) // cannot fail
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return usage{int64(time.Since(epoch)), time.Duration(r.Utime.Nano()), time.Duration(r.Stime.Nano()), m.Mallocs}
}

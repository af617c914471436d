// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/archive/container"
	"scoutfs/archive/pipeline"
)

// A job reads ahead, and pauses as soon as an application waits. The recall for that application
// often needs just the bytes that the job has requested, and takes them from the job's buffers.

// maxLoanWait is how long a range waits for the requests of others, which may be more patient.
const maxLoanWait = hastyStallTime / 2

// pendingReads is the ranges of a destination that recalls have requested and not used up.
type pendingReads struct {
	mu   sync.Mutex
	list []*pendingRead // guarded by mu
}

// pendingRead is a range of an object on its way into the buffer of a step.
type pendingRead struct {
	container.Range
	object  string
	step    *pipeline.Step
	lenders []*pendingRead // the earlier reads that overlap this one, by their offsets
	// isUrgent says that an application waits for the read, or for one that borrows from it.
	isUrgent atomic.Bool

	done chan struct{}
	n    int // the bytes that have arrived; valid when done is closed
}

// add returns a new read. If all is nil, the read neither lends nor borrows.
func (all *pendingReads) add(object string, part container.Range, step *pipeline.Step, isUrgent bool) *pendingRead {
	f := &pendingRead{Range: part, object: object, step: step, done: make(chan struct{})}
	f.isUrgent.Store(isUrgent)
	if all == nil {
		return f
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, other := range all.list {
		if other.object == object && other.Off < f.End && f.Off < other.End {
			other.step.Keep()
			other.isUrgent.CompareAndSwap(false, isUrgent)
			f.lenders = append(f.lenders, other)
		}
	}
	slices.SortFunc(f.lenders, func(x, y *pendingRead) int { return cmp.Compare(x.Off, y.Off) })
	all.list = append(all.list, f)
	return f
}

// remove must be called before the queue frees the steps of the reads.
func (all *pendingReads) remove(gone ...*pendingRead) {
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list = slices.DeleteFunc(all.list, func(f *pendingRead) bool { return slices.Contains(gone, f) })
}

// fill fills the buffer from the lenders, and calls fetch for what they do not give. It returns how
// many bytes from the start are there.
func (f *pendingRead) fill(ctx context.Context, fetch func(b []byte, off int64) (int, error)) (int, error) {
	defer close(f.done)
	lenders, b := f.lenders, f.step.Buffer
	f.lenders = nil // otherwise a chain of reads would keep all their buffers
	fetchUpTo := func(end int64) error {
		if pos := f.Off + int64(f.n); pos < end {
			n, err := fetch(b[f.n:end-f.Off], pos)
			f.n += n
			return err
		}
		return nil
	}
	waiting, stop := context.WithTimeout(ctx, maxLoanWait)
	defer stop()
	for _, lender := range lenders {
		if err := fetchUpTo(lender.Off); err != nil {
			return f.n, err
		}
		has := lender.await(waiting)
		if skip := f.Off + int64(f.n) - lender.Off; skip < int64(len(has)) {
			f.n += copy(b[f.n:], has[skip:])
		}
	}
	err := fetchUpTo(f.End)
	return f.n, err
}

// await returns the bytes that have arrived, or none if ctx ends before the read.
func (f *pendingRead) await(ctx context.Context) []byte {
	select {
	case <-f.done:
	case <-ctx.Done():
	}
	select {
	case <-f.done:
		return f.step.Buffer[:f.n]
	default:
		return nil
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// The client of a file server gives up long before a cold object arrives, and its user tries again
// later. The object has been ordered anyway, so a job finishes the recall.

// orderedGroup has these jobs, one for each object and user. A job has the hash of its object as
// its medium.
const orderedGroup = "ordered"

// orders has the files whose applications wait for a cold object, between two attempts of their
// recalls.
type orders struct {
	mu    sync.Mutex
	files map[format.Ino]order // guarded by mu
}

// order is an object, and the user whose application has waited for it.
type order struct {
	destination.Place
	by waiter
}

// suspend takes out files for which an attempt begins, and returns those that were there.
func (o *orders) suspend(files []*inode.File) map[format.Ino]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	wasOrdered := make(map[format.Ino]bool)
	for _, f := range files {
		if _, ok := o.files[f.Ino]; ok {
			wasOrdered[f.Ino] = true
			delete(o.files, f.Ino)
		}
	}
	return wasOrdered
}

// note adds a file after an attempt, unless its applications have got data or an error.
func (o *orders) note(rc *recall, at order, wasOrdered bool) {
	isAnswered := rc.outcome == failed || rc.used != nil || rc.last.staged > 0
	isPending := wasOrdered && !isAnswered
	if rc.outcome != cold && !isPending {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.files == nil {
		o.files = make(map[format.Ino]order)
	}
	o.files[rc.Ino] = at
}

// takeAbandoned takes out the files that are missing from a sorted list of those with waiters.
func (o *orders) takeAbandoned(waited []format.Ino) map[order][]format.Ino {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := make(map[order][]format.Ino)
	for ino, at := range o.files {
		if _, isWaitedFor := slices.BinarySearch(waited, ino); !isWaitedFor {
			b[at] = append(b[at], ino)
			delete(o.files, ino)
		}
	}
	return b
}

// queueOrdered adds files to the job of their object. Without it the next access recalls them.
func (r *Recaller) queueOrdered(b map[order][]format.Ino) {
	defer r.ordering.Acquire()()
	for at, inos := range b {
		spec := state.JobSpec{
			Kind: state.RecallJob, Group: orderedGroup, Due: r.env.Now(), Destination: at.Destination,
			Objects: 1, Medium: xxhash.Sum64String(at.Object), User: at.by.user(),
		}
		if err := r.joinJob(spec, inos); err != nil {
			r.env.Rare.Warn("ordered", "cannot queue a recall whose application has given up: read the file again",
				"ino", inos[0], "err", err)
		}
	}
}

// joinJob queues a job that replaces the queued ones of the same object and user.
func (r *Recaller) joinJob(spec state.JobSpec, inos []format.Ino) error {
	isOfObject := func(j *state.Job) bool {
		isOfUser := j.User == spec.User || j.User != nil && spec.User != nil && *j.User == *spec.User
		return isOfUser && j.Group == spec.Group && j.Destination == spec.Destination && j.Medium == spec.Medium
	}
	hasJoined, err := r.worker.Work(state.RecallJob, math.MaxInt, isOfObject,
		func(old []*state.Job, queued []format.Ino) error {
			spec.Due = old[0].Due
			all := slices.Concat(queued, inos)
			slices.Sort(all)
			return r.worker.Add(spec, slices.Compact(all))
		})
	if hasJoined || err != nil {
		return err
	}
	return r.worker.Add(spec, inos)
}

// recallOrdered does a part of a job of orderedGroup. It drops the files that do not fit.
func (j *job) recallOrdered(ctx context.Context, p *part, o options, done func(*recall)) {
	o.kind = forOrdered
	// The jobs that have reserved the space may find that their objects are still cold.
	if err := j.prefetch(ctx, p.files, o, done); err != nil && err != errWatermark {
		p.again = numbersOf(p.files)
		p.pause = restDelay
	}
}

func numbersOf(files []*inode.File) (inos []format.Ino) {
	for _, f := range files {
		inos = append(inos, f.Ino)
	}
	return inos
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
	"scoutfs/internal/base/syncs"
)

// Batch is the released files of a bulk recall, by object.
type Batch map[destination.Place][]format.Ino

// Find returns the released files at and below the paths, and counts them.
func Find(ctx context.Context, e *env.Env, inodes *inode.Table, paths []string, r *env.Report) (Batch, error) {
	b := Batch{}
	err := inodes.Walk(ctx, paths, inode.Brief, r, func(_ string, f *inode.File) error {
		if at := bestPlace(inodes, f); f.Offline > 0 {
			b[at] = append(b[at], f.Ino)
			e.Count(r, f.Size)
		}
		return nil
	})
	r.Objects = int64(len(b))
	return b, err
}

// Cold returns how many of the objects a store must fetch first.
func (b Batch) Cold(ctx context.Context, destinations *destination.Set) (n int) {
	unreachable := make(map[string]bool)
	for at := range b {
		if unreachable[at.Destination] {
			continue
		}
		s, err := destinations.Hasty().Store(ctx, at.Destination)
		if err == nil {
			info, statErr := s.StatData(ctx, at.Object)
			if err = env.Ignore(statErr, unix.ENOENT); info.Cold {
				n++
			}
		}
		unreachable[at.Destination] = err != nil
	}
	return n
}

// RateNote has the speed of the last bulk recall, as its [Cost] in a second.
const RateNote = "recall_rate"

// Cost estimates a recall by its bytes, with an equivalent for each file and object.
func Cost(r *env.Report) float64 {
	const fileBytes, objectBytes = 64 << 10, 4 << 20
	return float64(r.Bytes) + float64(r.Files*fileBytes+r.Objects*objectBytes)
}

// Submit queues a request, as a job for each object.
func (r *Recaller) Submit(ctx context.Context, request string, b Batch) error {
	places := slices.Collect(maps.Keys(b))
	r.destinations.SortForRecall(ctx, places)
	now := r.env.Now()
	for i, at := range places {
		due := now.Add(time.Duration(i-len(places)) * time.Microsecond) // it orders the jobs
		spec := state.JobSpec{Kind: state.RecallJob, Group: request, Due: due, Destination: at.Destination}
		if err := r.worker.Add(spec, b[at]); err != nil {
			return err
		}
	}
	return nil
}

// Await waits for a request, and reports the files that are online then. While no agent runs it
// does the work itself. It tells progress how many files are left.
func (r *Recaller) Await(ctx context.Context, request string, b Batch, report *env.Report,
	progress func(left int64)) error {
	for {
		worked := false
		if r.worker.Coordinator() == "" {
			err := r.worker.ReclaimDead()
			if err == nil {
				worked, err = r.recallSome(ctx, func(j *state.Job) bool { return j.Group == request && r.isDue(j) })
			}
			if err != nil {
				return err
			}
		}
		left, err := r.filesLeft(ctx, request)
		if err != nil {
			return err
		}
		if left == 0 {
			break
		}
		progress(left)
		if !worked {
			_ = env.Sleep(ctx, state.QueuePoll/4)
		}
	}
	for _, inos := range b {
		for f, err := range r.inodes.Each(r.countOnline(inos, report), inode.Brief) {
			switch {
			case err != nil:
				r.inodes.Report(report, f.Ino, err)
			case f.Offline == 0:
				r.env.Count(report, f.Size)
			default:
				why := cmp.Or(f.RecallError, "the request was cancelled, or the file released again")
				r.env.Fail(report, "a file is still released", f.Path(), errors.New(why))
			}
		}
	}
	return nil
}

// countOnline counts the files whose attributes alone show that they are back, and returns the
// others.
func (r *Recaller) countOnline(inos []format.Ino, report *env.Report) (others []format.Ino) {
	env.Together(r.env.Volume, inos, func(v env.Volume, _ int, ino format.Ino) {
		if a, err := v.Peek(ino); err == nil && a.Offline == 0 && a.Nlink > 0 {
			r.env.Count(report, a.Size)
		} else {
			others = append(others, ino)
		}
	})
	return others
}

func (r *Recaller) filesLeft(ctx context.Context, request string) (left int64, _ error) {
	count := func(jobs []*state.Job, err error) error {
		for _, j := range jobs {
			if j.Group == request {
				left += j.Files
			}
		}
		return env.First(err, ctx.Err())
	}
	if err := count(r.worker.All(state.RecallJob)); err != nil || left > 0 {
		return left, err
	}
	err := count(r.worker.Snapshot(ctx, state.RecallJob)) // the first look may miss a job that moves
	return left, err
}

// isDue also accepts jobs that a wrong clock has put off.
func (r *Recaller) isDue(j *state.Job) bool {
	ahead := -r.env.Since(j.Due)
	return ahead <= 0 || ahead > 2*cold.pause()
}

// RecallDue does the jobs that are due and read from a destination. With an empty name it does
// those that name no destination of the policy.
func (r *Recaller) RecallDue(ctx context.Context, from string) error {
	wanted := func(j *state.Job) bool {
		return r.isDue(j) && (j.Destination == from || from == "" && r.dir.Policy().Destinations[j.Destination] == "")
	}
	for ctx.Err() == nil {
		if more, err := r.recallSome(ctx, wanted); !more || err != nil {
			return err
		}
	}
	return ctx.Err()
}

const (
	// maxYield is how long a bulk recall pauses for waiting programs before its next piece, so that
	// it never stands still.
	maxYield   = time.Second
	yieldBytes = 1 << 20
)

// recallSome does one recall job, and reports whether there was one.
func (r *Recaller) recallSome(ctx context.Context, wanted func(*state.Job) bool) (bool, error) {
	return r.workInTurn(wanted, func(jobs []*state.Job, inos []format.Ino) error {
		start, j := time.Now(), jobs[len(jobs)-1]
		var done env.Report
		var files []*inode.File
		for f, err := range r.inodes.Each(inos, inode.Brief) {
			if err != nil {
				r.inodes.Report(&done, f.Ino, err)
			} else if f.Online > 0 || j.Group != restGroup { // otherwise it was released again
				files = append(files, f)
			}
		}
		var again []format.Ino
		var pause time.Duration
		for at, group := range r.byObject(files) {
			done.Objects++
			o := options{pace: r.yielding(ctx, j, r.slotsOf(at.Destination)), batchesSmall: true}
			r.recallAll(ctx, group, o, func(rc *recall) {
				if rc.outcome == staged {
					r.env.Count(&done, rc.Size)
				} else if rc.outcome != failed {
					again, pause = append(again, rc.Ino), max(pause, rc.outcome.pause())
				}
			})
		}
		if err := env.First(ctx.Err(), r.worker.Exists(j)); err != nil {
			return env.Ignore(err, unix.ENOENT)
		}
		if seconds := time.Since(start).Seconds(); done.Files > 0 && again == nil && seconds > 0 {
			return r.dir.SetNote(RateNote, Cost(&done)/seconds)
		}
		spec := j.JobSpec
		spec.Due = r.env.Now().Add(pause)
		return r.worker.Renew(j, spec, again)
	})
}

// yielding returns the pace of a job. It gives way to the programs that wait for the same
// destination, and fails once the job is cancelled.
func (r *Recaller) yielding(ctx context.Context, j *state.Job, urgent *syncs.FairSlots) func(int) error {
	bytes := 0
	return func(n int) error {
		if bytes += n; n > 0 && bytes < yieldBytes {
			return nil
		}
		bytes = 0
		for since := time.Now(); urgent.InUse() && time.Since(since) < maxYield && ctx.Err() == nil; {
			time.Sleep(5 * time.Millisecond)
		}
		if err := r.worker.Exists(j); err == unix.ENOENT {
			return err
		}
		return ctx.Err()
	}
}

// Request is what is left of a bulk recall.
type Request struct {
	ID       string
	Files    int64
	Position int // of its first object in the queue, from 1
	Due      time.Time
}

// Requests returns the bulk recalls that are not done.
func Requests(q *state.Queue) ([]Request, error) {
	list := []Request{}
	jobs, err := q.All(state.RecallJob)
	for n, j := range jobs {
		i := slices.IndexFunc(list, func(r Request) bool { return r.ID == j.Group })
		if i < 0 {
			i, list = len(list), append(list, Request{ID: j.Group, Position: n + 1, Due: j.Due})
		}
		list[i].Files += j.Files
	}
	return list, err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Batch is the released files of a bulk recall, by object.
type Batch map[destination.Place][]format.Ino

// Find returns the released files at and below the paths, and their data without holes. It
// counts them in r.
func Find(ctx context.Context, e *env.Env, inodes *inode.Table, paths []string, r *env.Report) (Batch, int64, error) {
	b, data := Batch{}, int64(0)
	err := inodes.Walk(ctx, paths, inode.Brief, r, func(_ string, f *inode.File) error {
		if at := BestPlace(inodes, f); f.Offline > 0 {
			b[at] = append(b[at], f.Ino)
			e.Count(r, f.Size)
			data = env.SumOf(data, f.DataBytes())
		}
		return nil
	})
	r.Objects = int64(len(b))
	return b, data, err
}

// Cold returns how many of the objects a store must fetch first.
func (b Batch) Cold(ctx context.Context, destinations *destination.Set) int {
	ids := make(map[string][]string) // keyed by destination
	for at := range b {
		ids[at.Destination] = append(ids[at.Destination], at.Object)
	}
	var n atomic.Int64
	env.SideBySide(len(ids), slices.Collect(maps.Keys(ids)), func(_ int, name string) {
		s, err := destinations.Hasty().Store(ctx, name)
		if err != nil {
			return
		}
		var isUnreachable atomic.Bool
		env.SideBySide(destinations.Recalls(name), ids[name], func(_ int, id string) {
			if isUnreachable.Load() {
				return
			}
			info, err := s.StatData(ctx, id)
			if info.Cold {
				n.Add(1)
			}
			if env.Ignore(err, unix.ENOENT) != nil {
				isUnreachable.Store(true)
			}
		})
	})
	return int(n.Load())
}

// RateNote has the speed of the last bulk recall, as its [Cost] in a second.
const RateNote = "recall_rate"

// Cost estimates a recall by its bytes, with an equivalent for each file and object.
func Cost(r *env.Report) float64 {
	const fileBytes, objectBytes = 64 << 10, 4 << 20
	return float64(r.Bytes) + float64(r.Files*fileBytes+r.Objects*objectBytes)
}

// A job has at most so many objects, and more files only if they are in one object.
const jobObjects, jobFiles = 64, 8192

// Submit queues a request. Each job has objects that follow each other on one medium, so the queue
// is short, and the turn of a user covers a stretch of tape.
func (r *Recaller) Submit(ctx context.Context, request string, b Batch) error {
	type draft struct {
		state.JobSpec
		inos []format.Ino
	}
	places := slices.Collect(maps.Keys(b))
	media := r.destinations.SortForRecall(ctx, places)
	var drafts []*draft
	last := make(map[string]*draft) // keyed by destination
	for _, at := range places {
		d := last[at.Destination]
		if d == nil || d.Medium != media[at] || d.Objects == jobObjects || len(d.inos)+len(b[at]) > jobFiles {
			d = &draft{JobSpec: state.JobSpec{
				Kind: state.RecallJob, Group: request, Destination: at.Destination, Medium: media[at],
			}}
			drafts = append(drafts, d)
			last[at.Destination] = d
		}
		d.Objects++
		d.inos = append(d.inos, b[at]...)
	}
	now := r.env.Now()
	for i, d := range drafts {
		d.Due = now.Add(time.Duration(i-len(drafts)) * time.Microsecond) // it orders the jobs
		if err := r.worker.Add(d.JobSpec, d.inos); err != nil {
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
		if r.worker.Coordinator() == "" {
			if err := r.recallAlone(ctx, request, progress); err != nil {
				return err
			}
		}
		left, err := r.FilesLeft(ctx, request)
		if err != nil {
			return err
		}
		if left == 0 {
			break
		}
		progress(left)
		syncs.Sleep(ctx, state.QueuePoll/4+r.worker.Backoff())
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

// recallAlone does the jobs of a request that are due.
func (r *Recaller) recallAlone(ctx context.Context, request string, progress func(left int64)) error {
	if err := r.worker.ReclaimDead(); err != nil {
		return err
	}
	for _, name := range append(r.dir.Policy().Names(), "") {
		s := r.newScheduler(name)
		s.request = request
		s.onPoll = func() {
			if left, err := r.FilesLeft(ctx, request); err == nil && left > 0 {
				progress(left)
			}
		}
		watching, stop := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() { r.giveWayToAgent(watching, name) })
		err := s.run(ctx)
		stop()
		watcher.Wait()
		if err != nil {
			return err
		}
	}
	return nil
}

// giveWayToAgent pauses the downloads from a bucket while applications wait for an agent that has
// started after this command. Without an agent they may be waiting for these very downloads.
func (r *Recaller) giveWayToAgent(ctx context.Context, name string) {
	resume := func() {}
	for syncs.Sleep(ctx, 2*waiterPoll) {
		resume()
		resume = func() {}
		if !r.destinations.Traits(name).HasRanges {
			continue
		}
		waited, _ := r.env.Volume.Waiting() // after an error the downloads go on
		if len(waited) > 0 && r.worker.Coordinator() != "" {
			resume = r.destinations.Get(name).PauseDownloads()
		}
	}
	resume()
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

// FilesLeft returns how many files of a request are in the queue.
func (r *Recaller) FilesLeft(ctx context.Context, request string) (left int64, _ error) {
	count := func(jobs []*state.Job, err error) error {
		for _, j := range jobs {
			if j.Group == request {
				left += j.Files
			}
		}
		return cmp.Or(err, ctx.Err())
	}
	if err := count(r.worker.All(state.RecallJob)); err != nil || left > 0 {
		return left, err
	}
	err := count(r.worker.Snapshot(ctx, state.RecallJob)) // the first look may miss a job that moves
	return left, err
}

// Request is what is left of a bulk recall.
type Request struct {
	ID       string    `json:"id"`
	Files    int64     `json:"files"`
	Position int       `json:"position"` // the place of the request's first object in the queue, from 1
	Due      time.Time `json:"due"`
}

// Requests returns the bulk recalls that are not done.
func Requests(v env.Volume, q *state.Queue) ([]Request, error) {
	list := []Request{}
	jobs, err := q.All(state.RecallJob)
	indexes := make(map[string]int)
	position := 1
	for _, j := range jobs {
		if _, ok := indexes[j.Group]; !ok {
			indexes[j.Group] = len(list)
			list = append(list, Request{ID: j.Group, Position: position, Due: j.Due})
		}
		list[indexes[j.Group]].Files += j.Files - doneOf(v, q, j)
		position += int(j.Length())
	}
	return list, err
}

// doneOf returns how many files of a job are back. A job stays whole until its last file is, so
// only the files can tell. Those that cannot be read count as left.
func doneOf(v env.Volume, q *state.Queue, j *state.Job) (done int64) {
	if j.IsQueued() {
		return 0
	}
	inos, _ := q.Inodes(j)
	env.Together(v, inos, func(v env.Volume, _ int, ino format.Ino) {
		if a, err := v.Peek(ino); err == nil && a.Offline == 0 {
			done++
		}
	})
	return done
}

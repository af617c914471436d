// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

const (
	// maxYield is how long a bulk recall pauses for waiting programs before its next piece, so that
	// it never stands still.
	maxYield   = time.Second
	yieldBytes = 1 << 20
	// freshFor is how long a job relies on what it has read of a file.
	freshFor = 10 * time.Second
)

// speed measures jobs that overlap.
type speed struct {
	began time.Time
	cost  atomic.Int64 // see [Cost]
}

// job is a recall job that this worker has claimed.
type job struct {
	*Recaller
	*state.Job
	speed   *speed
	acquire func() (release func()) // waits until another object may be read
	onBegun func()                  // is called when no object waits for that any more

	done env.Report
}

// part is the files of a job that are in one object.
type part struct {
	destination.Place
	files    []*inode.File
	examined time.Time

	again []format.Ino // the files that need another attempt
	pause time.Duration
}

// do recalls the files, and queues a new job for those that need another attempt.
func (j *job) do(ctx context.Context) error {
	inos, err := j.worker.Inodes(j.Job)
	if err != nil {
		return env.IgnoreGone(err)
	}
	ctx = activity.WithCause(ctx, CauseOf(j.Job))
	files := j.examine(inos)
	if j.Group == restGroup {
		return j.recallRest(ctx, files)
	}
	return j.recallFiles(ctx, files)
}

func (j *job) recallFiles(ctx context.Context, files []*inode.File) (err error) {
	parts := j.split(files)
	var wg sync.WaitGroup
	for _, p := range parts {
		release := j.acquire()
		if err = env.First(ctx.Err(), j.worker.Exists(j.Job)); err != nil {
			release()
			break
		}
		wg.Go(func() {
			defer release()
			j.read(ctx, p)
		})
	}
	j.onBegun()
	wg.Wait()
	if err := env.First(err, ctx.Err(), j.worker.Exists(j.Job)); err != nil {
		return env.Ignore(err, unix.ENOENT)
	}
	return j.conclude(parts)
}

// examine returns the released files among some inodes, each of them once.
func (j *job) examine(inos []format.Ino) (files []*inode.File) {
	isListed := make(map[format.Ino]bool)
	for f, err := range j.inodes.Each(inos, inode.Brief) {
		switch {
		case err != nil:
			j.inodes.Report(&j.done, f.Ino, err)
		case f.Offline > 0 && !isListed[f.Ino]:
			files = append(files, f)
			isListed[f.Ino] = true
		}
	}
	return files
}

// split keeps the order of the job's list, which is that of the medium.
func (j *job) split(files []*inode.File) (parts []*part) {
	known := make(map[destination.Place]*part)
	for _, f := range files {
		at := BestPlace(j.inodes, f)
		if known[at] == nil {
			known[at] = &part{Place: at, examined: time.Now()}
			parts = append(parts, known[at])
		}
		known[at].files = append(known[at].files, f)
	}
	return parts
}

func (j *job) read(ctx context.Context, p *part) {
	if time.Since(p.examined) > freshFor {
		p.files = j.examine(numbersOf(p.files))
	}
	o := options{kind: forRequest, pace: j.yielding(ctx, j.Job, j.slotsOf(p.Destination)), asked: j.Due}
	var done env.Report
	note := func(rc *recall) {
		if rc.outcome == staged {
			done.Objects = 1
			j.env.Count(&done, rc.DataBytes())
		} else if rc.outcome != failed {
			p.again = append(p.again, rc.Ino)
			p.pause = max(p.pause, rc.outcome.pause())
		}
	}
	if j.Group == orderedGroup {
		j.recallOrdered(ctx, p, o, note)
	} else {
		j.recallAll(ctx, p.files, o, note)
	}
	j.env.Add(&j.done, done)
	j.speed.cost.Add(int64(Cost(&done)))
}

// conclude queues what is left, or notes the speed.
func (j *job) conclude(parts []*part) error {
	spec := j.JobSpec
	spec.Objects = 0
	var again []format.Ino
	var pause time.Duration
	for _, p := range parts {
		if len(p.again) > 0 {
			spec.Objects++
			again = append(again, p.again...)
			pause = max(pause, p.pause)
		}
	}
	if seconds := time.Since(j.speed.began).Seconds(); j.done.Files > 0 && again == nil && seconds > 0 {
		return j.dir.SetNote(RateNote, float64(max(j.speed.cost.Load(), 0))/seconds)
	}
	spec.Due = j.env.Now().Add(pause)
	return j.worker.Renew(j.Job, spec, again)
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

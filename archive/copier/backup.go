// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// backup is one call of [Copier.Backup].
type backup struct {
	anyAge bool
	start  uint64              // the stable sequence number before the jobs were listed
	listed map[format.Ino]bool // directories whose entries it has queued
	// isDrained says that no file should need its source any more, so none may be passed over.
	isDrained bool
}

// mayMiss reports whether the entries of a directory with a mark of that sequence number may be in
// a job that an agent has made after the backup listed the jobs.
func (b *backup) mayMiss(dir format.Ino, seq uint64) bool {
	return b.anyAge && seq >= b.start && !b.listed[dir]
}

// Backup does the copy work that is due for all that has changed before the call. With anyAge it
// does all other work too, also that which other workers have claimed and do not finish: see
// beside.go. Each file then has its copies, or the report has a failure.
func (c *Copier) Backup(ctx context.Context, anyAge bool, r *env.Report) error {
	if err := c.env.FlushPages(); err != nil {
		return err
	}
	drain := func(ctx context.Context) error { return c.drainAll(ctx, anyAge, r) }
	if err := c.dir.UnlessPaused(ctx, c.dir.Policy().Names(), drain); err != nil {
		return err
	}
	if err := c.worker.CatchUp(ctx); err != nil {
		return err
	}
	if err := c.ScanAll(ctx); err != nil {
		return err
	}
	b := &backup{anyAge: anyAge, isDrained: anyAge && r.Failed == 0, listed: make(map[format.Ino]bool)}
	var err error
	if b.start, err = c.env.Volume.StableSeq(); err != nil {
		return err
	}
	jobs, err := c.takeJobs(ctx, anyAge)
	if err != nil {
		return err
	}
	return c.backUpJobs(ctx, jobs, b, r)
}

// backUpJobs dispatches jobs of this worker, and makes their copies in all destinations at once.
func (c *Copier) backUpJobs(ctx context.Context, jobs []*state.Job, b *backup, r *env.Report) error {
	byDestination, err := c.dispatchAll(ctx, jobs, b, r)
	if err != nil {
		return err
	}
	c.env.Meter.Counted()
	var wg sync.WaitGroup
	names := c.dir.Policy().Names()
	errs := make([]error, len(names))
	for i, to := range names {
		work := func(ctx context.Context) error { return c.backUpTo(ctx, to, byDestination[to], b.anyAge, r) }
		wg.Go(func() { errs[i] = c.dir.UnlessPaused(ctx, []string{to}, work) }) // the jobs then return to the queue
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return c.env.Volume.Commit()
}

// backUpTo does the jobs of one destination, which this worker has.
func (c *Copier) backUpTo(ctx context.Context, to string, jobs []*state.Job, anyAge bool, report *env.Report) error {
	if err := c.AdoptOrphans(ctx, to); err != nil {
		return err
	}
	if len(jobs) > 0 && strings.HasPrefix(c.destinations.Get(to).Address, "exec:") {
		_, _ = c.destinations.Hasty().Store(ctx, to) // this learns the store's object size; the write reports a failure
	}
	purposeOf := func(try int) purpose {
		if anyAge {
			return backupCopy{try: try}
		}
		return dueCopy{}
	}
	for len(jobs) > 0 {
		n := firstBatch(jobs, c.limitsFor(to).batch())
		err := c.worker.Do(jobs[:n], func(_ []*state.Job, inos []format.Ino) error {
			return c.afterOthers(ctx, to, inos, func(inos []format.Ino) error {
				return c.copyNow(ctx, to, inos, report, purposeOf)
			})
		})
		if jobs = jobs[n:]; err != nil {
			return err
		}
	}
	return nil
}

// takeJobs returns jobs of this worker with all inodes that a backup has to look at.
func (c *Copier) takeJobs(ctx context.Context, anyAge bool) (own []*state.Job, _ error) {
	hold := func(inos []format.Ino) error {
		jobs, err := c.worker.Hold(state.JobSpec{Kind: state.CopyJob, Group: dueGroup, Due: c.env.Now()}, inos)
		own = append(own, jobs...)
		return err
	}
	jobs, err := c.worker.Queued(state.CopyJob)
	if err == nil && anyAge {
		jobs, err = c.worker.Snapshot(ctx, state.CopyJob)
	}
	if err != nil {
		return nil, err
	}
	for _, j := range jobs {
		untilDue := j.Due.Sub(c.env.Now())
		isDueSoon := c.isDue(j) || untilDue <= c.dir.Policy().Objects.Wait.Duration
		if !anyAge && !isDueSoon {
			continue
		}
		isOwn, err := c.worker.Claim(j)
		if err != nil {
			return nil, err
		}
		if isOwn {
			own = append(own, j)
		} else if anyAge {
			inos, err := c.worker.Inodes(j)
			if err == nil {
				err = hold(inos)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	if !anyAge {
		return own, nil
	}
	// A file that no agent can help is in no job, and neither is one that has had no rule.
	err = c.env.Volume.Search(inode.StateMark(inode.Damaged), hold)
	if err == nil {
		err = c.env.Volume.Search(inode.StateMark(inode.Unmatched), hold)
	}
	return own, err
}

// dispatchAll dispatches jobs of this worker, and those for the entries of directories that have
// moved. It returns the jobs of each destination.
func (c *Copier) dispatchAll(ctx context.Context, jobs []*state.Job, b *backup,
	r *env.Report) (map[string][]*state.Job, error) {
	byDestination := make(map[string][]*state.Job)
	for len(jobs) > 0 {
		// A job of one destination is dispatched too: the file may have another rule by now.
		n := firstBatch(jobs, c.batch())
		batch := jobs[:n]
		jobs = slices.Clip(jobs[n:])
		err := c.worker.Do(batch, func(_ []*state.Job, inos []format.Ino) error {
			d := dispatch{Copier: c, report: r, group: dueGroup, backup: b}
			held, err := d.run(ctx, inos)
			for _, j := range held {
				if j.Destination == "" {
					jobs = append(jobs, j)
				} else {
					byDestination[j.Destination] = append(byDestination[j.Destination], j)
				}
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return byDestination, nil
}

// firstBatch returns how many of the jobs are done together.
func firstBatch(jobs []*state.Job, batch int) (n int) {
	for files := int64(0); n < len(jobs) && files < int64(batch); n++ {
		files += jobs[n].Files
	}
	return n
}

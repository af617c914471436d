// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

const (
	queuePoll   = time.Second
	releasePoll = 5 * time.Second
	retryTask   = time.Hour
)

// Run is an agent: it copies, releases, recalls and maintains until ctx ends, or the mount does.
func (a *Archive) Run(ctx context.Context) error {
	return a.as(ctx, agentRole, func() error {
		ctx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		var leads atomic.Bool
		loop := func(what string, pause time.Duration, shared bool, fn func() error) {
			wg.Go(func() {
				a.repeat(ctx, what, pause, func() error {
					if !shared && !leads.Load() {
						return nil
					}
					return fn()
				})
			})
		}
		loop("reading the policy", queuePoll, true, func() error {
			leads.Store(a.coordinator() == a.self)
			return a.loadPolicy()
		})
		loop("finding changed files", queuePoll, false, func() error { return cmp.Or(a.reclaimDead(), a.scan(ctx)) })
		loop("finishing objects", queuePoll, false, func() error { return a.adoptOrphans(ctx) })
		loop("copying", queuePoll, true, func() error { return a.copyDue(ctx) })
		loop("staging", queuePoll, true, func() error { return a.recallDue(ctx) })
		loop("releasing", releasePoll, false, func() error {
			start := time.Now()
			enough, err := a.releaseToWatermark(ctx)
			if !enough { // the search is not worth more than a tenth of the time
				_ = sleep(ctx, 10*time.Since(start))
			}
			return err
		})
		for _, name := range Tasks {
			loop(name, releasePoll, false, func() error { return a.runIfDue(ctx, name) })
		}
		a.o.Log.Info("the archive agent runs", "mount", a.m.dir, "policy", a.PolicyFile())
		return a.serveWaiters(ctx)
	})
}

// repeat calls fn with a pause between the calls until ctx ends.
func (a *Archive) repeat(ctx context.Context, what string, pause time.Duration, fn func() error) {
	for ; ctx.Err() == nil; _ = sleep(ctx, pause) {
		if err := fn(); err != nil && ctx.Err() == nil {
			a.rare.Error(what, what+" failed, trying again: see 'scoutfs archive status'", "err", err)
		}
	}
}

func (a *Archive) copyDue(ctx context.Context) (err error) {
	for more := true; more && err == nil; err = cmp.Or(err, ctx.Err()) {
		var r Report
		if more, err = a.copySome(ctx, round{report: &r}, isDue); r.Objects > 0 {
			a.o.Log.Info("copied", "files", r.Files, "bytes", r.Bytes, "objects", r.Objects)
		}
	}
	return err
}

// RunOnce does the work of an agent that is due, for all that has changed before the call, and reports the copies. With
// anyAge it also copies files that are younger than the policy says.
func (a *Archive) RunOnce(ctx context.Context, anyAge bool) (r Report, _ error) {
	err := a.as(ctx, "run --once", func() error {
		ctx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		wg.Go(func() { _ = a.serveWaiters(ctx) }) // the calls below fail too if the mount does
		if err := cmp.Or(a.reclaimDead(), a.adoptOrphans(ctx), a.catchUp(ctx), a.scan(ctx)); err != nil {
			return err
		}
		jobs, err := listJobs(a.path(queueDir), copyJob)
		present := make(map[string]bool) // what these postpone is for the next run
		for _, j := range jobs {
			present[j.name] = anyAge || time.Until(j.due) <= a.policy.Load().Objects.Wait.Duration
		}
		for more := true; more && err == nil; err = cmp.Or(err, ctx.Err()) {
			more, err = a.copySome(ctx, round{report: &r, group: a.self, flush: true, anyAge: anyAge},
				func(j *job) bool { return present[j.name] || j.group == a.self })
		}
		if err = cmp.Or(err, a.m.commit()); err != nil {
			return err
		}
		_, err = a.releaseToWatermark(ctx)
		err = cmp.Or(err, a.recallDue(ctx))
		for _, name := range Tasks {
			err = cmp.Or(err, a.runIfDue(ctx, name))
		}
		return err
	})
	r.Time = time.Now()
	return r, err
}

// catchUp waits until the index has all that any mount changed before the call: 10 s at most while all of them commit.
func (a *Archive) catchUp(ctx context.Context) error {
	fd, err := unix.Open(a.home(), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var x format.IocAttrX
	for range 2 { // the second transaction is newer than all that were open
		err = cmp.Or(err, unix.Fchmod(fd, 0o700))
		if err == nil {
			x, err = a.m.attrs(fd)
		}
		err = cmp.Or(err, a.m.commit())
	}
	for start := time.Now(); err == nil; err = sleep(ctx, 20*time.Millisecond) {
		if s, err := a.m.statfs(); err != nil || s.CommittedSeq >= x.MetaSeq {
			return err
		}
		if time.Since(start) > time.Minute {
			a.rare.Warn("stable", "waiting for a mount that does not commit: see 'scoutfs quorum-status'")
		}
	}
	return err
}

// Tasks are the names of the maintenance that agents do from time to time.
var Tasks = []string{"dump", "verify", "drill", "repack"}

// interval returns how often the policy wants a task, 0 for never.
func (a *Archive) interval(task string) time.Duration {
	m := a.policy.Load().Maintenance
	return map[string]time.Duration{
		"dump": m.DumpEvery.Duration, "verify": m.VerifyEvery.Duration, "drill": m.DrillEvery.Duration, "repack": m.RepackEvery.Duration,
	}[task]
}

// lastRun returns the last report of a task, and when the next is due.
func (a *Archive) lastRun(task string) (last Report, due time.Time, err error) {
	err = readNote(a.path(), task, &last)
	switch every := a.interval(task); {
	case last.Time.IsZero():
		var set time.Time
		err = cmp.Or(err, readNote(a.path(), "since", &set))
		due = set.Add(every)
	case last.Error != "" && (last.Failed == 0 || task == "dump"): // it did not come to its end
		due = last.Time.Add(min(every, retryTask))
	default:
		due = last.Time.Add(every)
	}
	return last, due, err
}

func (a *Archive) runIfDue(ctx context.Context, task string) error {
	if _, due, err := a.lastRun(task); err != nil || a.interval(task) == 0 || time.Now().Before(due) {
		return err
	}
	r, err := a.runTask(ctx, task, TaskOptions{OlderThan: a.interval("verify") / 2}) // so that it resumes
	a.o.Log.Info(task+" has ended", "files", r.Files, "bytes", r.Bytes, "objects", r.Objects, "failed", r.Failed)
	return err
}

// TaskOptions are the settings of [Archive.Task]. The zero value is the default.
type TaskOptions struct {
	Paths     []string      // verify: only these files and trees
	OlderThan time.Duration // verify: leave out copies that were verified since
	Rate      int64         // verify: bytes a second; default: the policy's
	Sample    int           // drill: files; default 100
	Dir       string        // drill: where files are restored; default: the temporary directory
}

// Task does one of [Tasks] now.
func (a *Archive) Task(ctx context.Context, task string, o TaskOptions) (r Report, err error) {
	err = a.as(ctx, task, func() error {
		r, err = a.runTask(ctx, task, o)
		return err
	})
	return r, err
}

// runTask does a task and publishes its report.
func (a *Archive) runTask(ctx context.Context, task string, o TaskOptions) (r Report, err error) {
	switch task {
	case "dump":
		_, err = a.dump(ctx, &r)
	case "verify":
		err = a.verify(ctx, o, &r)
	case "drill":
		err = a.drill(ctx, o, &r)
	case "repack":
		err = a.exclusively(func() error { return a.repack(ctx, &r) })
	}
	if r.Time = time.Now(); ctx.Err() != nil || len(o.Paths) > 0 {
		return r, cmp.Or(err, ctx.Err())
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r, cmp.Or(err, writeNote(a.path(), task, &r))
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package maintenance has the tasks that look at all files or all objects: dump, verify, drill,
// repack and scrub.
package maintenance

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Names are the tasks that agents do from time to time.
var Names = []string{"dump", "verify", "drill", "repack", "scrub"}

const (
	retryTask  = time.Hour
	retryDrill = 24 * time.Hour // agents have replaced the copies that it found damaged
)

// Options are the settings of a task. The zero value is the default.
type Options struct {
	Paths     []string      // verify, scrub: only these files and trees
	OlderThan time.Duration // verify: leave out copies that were verified since
	Rate      int64         // verify, scrub: bytes a second; default: the policy's
	Sample    int           // drill: files; default 100
	Dir       string        // drill: where files are restored; default: the temporary directory
	Rekey     bool          // repack: also move the files of objects that are encrypted with an older key
	Fetch     bool          // drill, repack: ask the stores for cold objects, which may cost money
	AfterLoss bool          // scrub: mark the files that cannot be checked as damaged
	Purge     bool          // repack: rewrite each object with old data, and count those that stay as failures

	Destinations []string // verify, drill: only these; default: all
}

// Tasks does the maintenance as one worker.
type Tasks struct {
	env          *env.Env
	dir          *state.Dir
	worker       *state.Worker
	destinations *destination.Set
	inodes       *inode.Table
	copier       *copier.Copier
	recaller     *recall.Recaller
	*taskState
}

// taskState is what a [Tasks] shares with the results of [Tasks.fetchingIf].
type taskState struct {
	retries map[format.Ino]time.Time // when HealMarked tries a file again

	isAfterBackup bool               // this process has copied all files
	owedDumps     destination.Health // spaces out the dumps for a destination that takes none

	running sync.Map // the *result of each task that runs, by the address of its report
}

// New returns the maintenance of a worker.
func New(e *env.Env, dir *state.Dir, w *state.Worker, destinations *destination.Set, inodes *inode.Table) *Tasks {
	return &Tasks{
		env: e, dir: dir, worker: w, destinations: destinations, inodes: inodes,
		copier: copier.New(e, dir, w, destinations, inodes), recaller: recall.New(e, dir, w, destinations, inodes),
		taskState: new(taskState),
	}
}

// fetchingIf returns the same tasks, which ask the stores for cold objects only if mayFetch is set.
func (m *Tasks) fetchingIf(mayFetch bool) *Tasks {
	if mayFetch {
		return m
	}
	limited := New(m.env, m.dir, m.worker, m.destinations.WithoutFetches(), m.inodes)
	limited.taskState = m.taskState
	return limited
}

// interval returns how often a policy wants a task, 0 for never.
func interval(p *policy.Policy, task string) time.Duration {
	m := p.Maintenance
	return map[string]time.Duration{
		"dump": m.DumpEvery.Duration, "verify": shortestVerifyEvery(p), "drill": m.DrillEvery.Duration,
		"repack": m.RepackEvery.Duration, "scrub": m.ScrubEvery.Duration,
	}[task]
}

// LastRun returns the last report of a task, and when the next is due. That time is zero if the
// task is switched off.
func LastRun(dir *state.Dir, task string) (last env.Report, due time.Time, _ error) {
	every := interval(dir.Policy(), task)
	if err := dir.Note(task, &last); err != nil || every == 0 {
		return last, due, err
	}
	switch {
	case last.Time.IsZero():
		err := dir.Note("since", &due)
		return last, due.Add(every), err
	case last.Error != "" && last.Failed == 0, // it did not come to its end
		last.Error != "" && task == "dump" && last.Objects < int64(len(dir.Policy().Destinations)):
		every = min(every, retryTask)
	case last.Error != "" && task == "drill":
		every = min(every, retryDrill)
	}
	return last, last.Time.Add(every), nil
}

// RunIfDue does a task if the policy wants it now, or if a wrong clock has put it further off than
// the policy can. A pause stops it.
func (m *Tasks) RunIfDue(ctx context.Context, task string) error {
	needs := m.dir.Policy().Names()
	if task == "scrub" || task == "dump" && len(m.unpaused()) > 0 {
		needs = nil
	}
	return m.dir.UnlessPaused(ctx, needs, func(ctx context.Context) error { return m.runIfDue(ctx, task) })
}

// unpaused returns the destinations that no pause covers.
func (m *Tasks) unpaused() []string { return slices.DeleteFunc(m.dir.Policy().Names(), m.dir.IsPaused) }

func (m *Tasks) runIfDue(ctx context.Context, task string) error {
	_, due, err := LastRun(m.dir, task)
	if err != nil || due.IsZero() {
		return err
	}
	if ahead := due.Sub(m.env.Now()); ahead > 0 && ahead-maxSkew <= interval(m.dir.Policy(), task) {
		if task == "dump" {
			return m.dumpIfOwed(ctx)
		}
		return nil
	}
	r, err := m.run(ctx, task, Options{}, true)
	if ctx.Err() != nil {
		m.env.Log.Info(task + " was interrupted, and is still due")
		return err
	}
	m.env.Log.Info(task+" has ended", "files", r.Files, "bytes", r.Bytes, "objects", r.Objects, "failed", r.Failed)
	return err
}

// Run does a task and publishes its report.
func (m *Tasks) Run(ctx context.Context, task string, o Options) (env.Report, error) {
	if err := m.checkDestinations(&o); err != nil {
		return env.Report{}, err
	}
	return m.run(ctx, task, o, false)
}

func (m *Tasks) run(ctx context.Context, task string, o Options, isScheduled bool) (r env.Report, err error) {
	ctx = activity.WithCause(ctx, activity.Cause{Name: task, IsAside: isScheduled})
	note := new(result)
	m.running.Store(&r, note)
	defer m.running.Delete(&r)
	switch task {
	case "scrub":
		err = m.scrub(ctx, o, isScheduled, &r)
	case "dump":
		err = m.dump(ctx, &r)
	case "verify":
		err = m.verify(ctx, o, isScheduled, &r)
	case "drill":
		err = m.fetchingIf(o.Fetch).drill(ctx, o, &r)
	case "repack":
		m.fetchingIf(o.Fetch).dropExpired(ctx, &r)
		err = m.worker.Exclusively(func(isStill func() error) error {
			// An old key is needed until the files of cold objects have moved too.
			return m.fetchingIf(o.Fetch || o.Rekey).repack(ctx, o, isStill, &r)
		})
	}
	if r.Time = m.env.Now(); ctx.Err() != nil || o.isPartial() {
		return r, cmp.Or(err, ctx.Err())
	}
	if err != nil {
		r.Error = err.Error()
	}
	note.Report = r
	note.IsSettled = err == nil && note.settled.Load() == r.Failed
	return r, env.First(err, m.dir.SetNote(task, note))
}

// countBeside finds the total of a task for a person who watches it, until the returned function is
// called. expect tells the meter of the steps of a file.
func (m *Tasks) countBeside(ctx context.Context, paths []string, expect func(*activity.Meter, *inode.File)) func() {
	meter := m.env.MeterFor(ctx)
	if !meter.WantsTotal() {
		return func() {}
	}
	visit := func(f *inode.File) error {
		expect(meter, f)
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	var counting sync.WaitGroup
	counting.Go(func() {
		var err error
		if len(paths) == 0 {
			err = EachInode(ctx, m.env, m.dir, m.inodes, visit)
		} else {
			err = m.eachFile(ctx, paths, new(env.Report), visit)
		}
		if err == nil { // the task reports an error itself
			meter.Counted()
		}
	})
	return func() {
		stop()
		counting.Wait()
	}
}

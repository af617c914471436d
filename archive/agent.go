// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
)

const (
	releasePoll = 500 * time.Millisecond // applications get ENOSPC meanwhile
	taskPoll    = 5 * time.Second
	healPoll    = 20 * time.Second
)

// Tasks are the names of the maintenance that agents do from time to time.
var Tasks = slices.Clone(maintenance.Names)

// agent is the loops of [Archive.Run].
type agent struct {
	*Archive
	*Parts
	loops         sync.WaitGroup
	isCoordinator atomic.Bool
	isLost        atomic.Bool     // the state directory fails [state.Dir.Check]
	served        map[string]bool // destinations that have their loops
}

const readOnlyMount = "no agent can serve a read-only mount, so reads of released files fail there: " +
	"stage them on another mount, or use a read-only bind mount of a writable one"

// Run is an agent: it copies, releases, recalls and maintains until ctx ends, or the mount does.
func (a *Archive) Run(ctx context.Context) error {
	if a.Env.Volume.IsReadOnly() {
		return fmt.Errorf("%s: %w", readOnlyMount, unix.EROFS)
	}
	// Health must not turn green with this agent if the devices were rolled back.
	a.askQuickly(ctx, a.Dir.Policy().Names(), destination.Question{})
	return a.As(ctx, state.AgentRole, func(own *Parts) error {
		ctx, stop := context.WithCancel(ctx)
		g := &agent{Archive: a, Parts: own, served: make(map[string]bool)}
		defer g.loops.Wait()
		defer stop()
		g.start(ctx)
		a.Env.Log.Info("the archive agent runs", "mount", a.Env.Volume.Dir(), "policy", a.PolicyFile())
		if a.Env.Volume.IsMetadataFull() {
			a.Env.Log.Error("the agent cannot copy, release or recall files yet, because " + env.FullMetadata)
		}
		return own.Recaller.ServeWaiters(ctx)
	})
}

// loop starts work that all agents share. It rests while the state directory is lost: users could
// forge jobs, and a repack would not see the intents of agents that have another directory.
func (g *agent) loop(ctx context.Context, what string, pause time.Duration, fn func() error) {
	g.loops.Go(func() {
		g.Env.Repeat(ctx, what, pause, func() error {
			if g.isLost.Load() {
				return nil
			}
			return fn()
		})
	})
}

// poll starts work that looks for jobs in the queue.
func (g *agent) poll(ctx context.Context, what string, fn func() error) {
	g.loop(ctx, what, state.QueuePoll, func() error {
		err := fn()
		syncs.Sleep(ctx, g.Queue.Backoff())
		return err
	})
}

// lead starts work that only the coordinator does.
func (g *agent) lead(ctx context.Context, what string, pause time.Duration, fn func() error) {
	g.loop(ctx, what, pause, func() error {
		if !g.isCoordinator.Load() {
			return nil
		}
		return fn()
	})
}

// followPolicy puts the policy file in force, and starts the loops of new destinations.
func (g *agent) followPolicy(ctx context.Context) error {
	err := g.Dir.LoadPolicy()
	if err != nil && g.Dir.Check() != nil {
		g.isLost.Store(true)
		g.Env.Rare.Error("state", "this agent cannot use its state directory, and only recalls for waiting programs",
			"err", err)
		return nil
	}
	err = env.First(err, g.Dir.ObeyPauses())
	g.isCoordinator.Store(g.Queue.Coordinator() == g.Worker.Name)
	if g.isLost.Swap(false) {
		g.Env.Log.Info("this agent can use its state directory again")
	}
	for _, name := range g.Dir.Policy().Names() {
		if !g.served[name] {
			g.served[name] = true
			g.serve(ctx, name)
		}
	}
	for _, name := range g.Destinations.Sources() {
		if !g.served[name] {
			g.served[name] = true
			drain := g.Copier.NewDrain(name)
			g.loop(ctx, "copying from "+name, taskPoll, func() error {
				return g.Dir.UnlessPaused(ctx, g.Dir.Policy().Names(), drain.RunIfDue)
			})
		}
	}
	return err
}

func (g *agent) start(ctx context.Context) {
	g.loops.Go(func() {
		g.Env.Repeat(ctx, "reading the policy", state.QueuePoll, func() error { return g.followPolicy(ctx) })
	})
	g.loop(ctx, "writing the policy file again", state.QueuePoll, func() error { return g.Dir.RestorePolicyFile(ctx) })
	g.loop(ctx, "storing the keys twice", time.Minute, g.Dir.KeepKeys)
	g.serveUsers(ctx)
	var last reviewed
	g.loop(ctx, "reviewing the policy", state.QueuePoll, func() error { return g.review(ctx, &last) })
	g.lead(ctx, "finding changed files", state.QueuePoll,
		func() error { return env.First(g.Worker.ReclaimDead(), g.Copier.Scan(ctx)) })
	g.lead(ctx, "finding files that never rest", time.Minute, func() error { return g.Copier.ScanAll(ctx) })
	g.lead(ctx, "finding files that are long without a copy", healPoll, func() error {
		return sparingly(ctx, func(context.Context) (bool, error) { return false, g.Copier.FindLate() })
	})
	g.poll(ctx, "examining files", func() error { return g.Copier.DispatchDue(ctx) })
	g.poll(ctx, "staging", func() error { return g.Recaller.RecallDue(ctx, "") })
	g.lead(ctx, "releasing", releasePoll, func() error { return sparingly(ctx, g.Releaser.ToWatermark) })
	g.lead(ctx, "releasing unused files", taskPoll, func() error { return g.Releaser.ReleaseIdle(ctx, g.Worker) })
	g.loop(ctx, "releasing for writers", state.QueuePoll, func() error { return sparingly(ctx, g.Releaser.ForWriters) })
	g.lead(ctx, "checking the data device", healPoll, func() error { return g.Tasks.NoticeLoss(ctx) })
	g.lead(ctx, "healing files", healPoll, func() error {
		return sparingly(ctx, func(ctx context.Context) (bool, error) { return false, g.Tasks.HealMarked(ctx) })
	})
	g.loop(ctx, "healing what reads have found", healPoll, func() error { return g.Recaller.HealFound(ctx) })
	g.lead(ctx, "finishing and ending holds", time.Minute, func() error {
		return sparingly(ctx, func(ctx context.Context) (bool, error) { return false, g.settleHolds(ctx) })
	})
	g.loop(ctx, "pruning the audit log", time.Hour, func() error { return g.log.Prune(ctx) })
	for _, name := range maintenance.Names {
		g.lead(ctx, name, taskPoll, func() error { return g.Tasks.RunIfDue(ctx, name) })
	}
}

// serve starts the loops of a destination. They find no work if the policy loses it.
func (g *agent) serve(ctx context.Context, name string) {
	whileListed := func(fn func(context.Context, string) error) func() error {
		return func() error {
			if g.Dir.Policy().Destinations[name] == "" {
				return nil
			}
			return fn(ctx, name)
		}
	}
	unlessPaused := func(fn func(context.Context, string) error) func() error {
		return whileListed(func(ctx context.Context, name string) error {
			return g.Dir.UnlessPaused(ctx, []string{name}, func(ctx context.Context) error { return fn(ctx, name) })
		})
	}
	g.loops.Go(func() {
		g.Destinations.Watch(ctx, name, func(err error) {
			if err != nil {
				g.Env.Log.Error("a destination cannot be used: check it, and its name and address in the policy",
					"destination", name, "err", err)
			} else {
				g.Env.Log.Info("a destination can be used again", "destination", name)
			}
			_ = g.Worker.Announce() // otherwise with the next heartbeat
		})
	})
	g.loop(ctx, "auditing "+name, taskPoll, whileListed((&auditor{agent: g}).auditIfDue))
	g.lead(ctx, "finishing objects in "+name, state.QueuePoll, unlessPaused(g.Copier.AdoptOrphans))
	g.poll(ctx, "copying to "+name, unlessPaused(g.Copier.CopyDue))
	g.poll(ctx, "staging from "+name, whileListed(g.Recaller.RecallDue))
}

// sparingly spends at most a tenth of the time on searches that find too little.
func sparingly(ctx context.Context, search func(context.Context) (enough bool, _ error)) error {
	start := time.Now()
	enough, err := search(ctx)
	if !enough {
		syncs.Sleep(ctx, 10*time.Since(start))
	}
	return err
}

// RunOnce does the work of an agent that is due, for all that has changed before the call, and
// reports the copies. With anyAge it also copies files that are younger than the policy says. If
// the report then has no failure, each file that was written before the call has its copies, and
// each destination has a dump with the policy in force. It leaves the periodic [Tasks] to an agent
// if one runs. Without anyAge it obeys a [Pause].
func (a *Archive) RunOnce(ctx context.Context, anyAge bool) (r Report, _ error) {
	err := a.As(ctx, "run --once", func(own *Parts) error {
		ctx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		wg.Go(func() { _ = own.Recaller.ServeWaiters(ctx) }) // the calls below fail too if the mount does
		if err := own.Worker.ReclaimDead(); err != nil {
			return err
		}
		if !anyAge {
			if err := a.Dir.ObeyPauses(); err != nil {
				return err
			}
		}
		if err := a.log.Prune(ctx); err != nil {
			a.Env.Log.Warn("cannot join or remove the old files of the audit log", "err", err)
		}
		if err := a.Dir.RestorePolicyFile(ctx); err != nil {
			a.Env.Log.Warn("cannot write the policy file again: the last good policy stays in force", "err", err)
		}
		if err := a.Dir.KeepKeys(); err != nil {
			a.Env.Log.Warn("cannot store the keys twice: see 'scoutfs health'", "err", err)
		}
		if err := own.Tasks.NoticeLoss(ctx); err != nil {
			return err
		}
		healErr := env.First(own.Recaller.HealFound(ctx), own.Tasks.HealMarked(ctx))
		holdErr := a.settleHolds(ctx)
		if err := own.Copier.Backup(ctx, anyAge, &r); err != nil {
			return err
		}
		_, err := a.Releaser.ToWatermark(ctx)
		for _, name := range append(a.Dir.Policy().Names(), "") {
			err = env.First(err, own.Recaller.RecallDue(ctx, name))
		}
		if anyAge {
			err = env.First(err, own.Tasks.Complete(ctx, &r))
		}
		for _, name := range maintenance.Names {
			// A task stays due while an agent works on it, which for a verify can be months.
			if a.Queue.Coordinator() == "" {
				err = env.First(err, own.Tasks.RunIfDue(ctx, name))
			}
		}
		if a.Queue.Coordinator() == "" {
			err = env.First(err, a.Releaser.ReleaseIdle(ctx, own.Worker))
		}
		return env.First(err, healErr, holdErr, own.Copier.FindLate())
	})
	r.Time = a.Env.Now()
	return r, err
}

// Task does one of [Tasks] now.
func (a *Archive) Task(ctx context.Context, task string, o TaskOptions) (r Report, err error) {
	err = a.As(ctx, task, func(own *Parts) error {
		r, err = own.Tasks.Run(ctx, task, o)
		if task == "repack" && o.Purge {
			err = env.First(err, a.log.ErasePaths(ctx))
		}
		return err
	})
	return r, err
}

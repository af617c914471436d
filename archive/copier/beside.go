// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// A file can be in the jobs of a backup and of an agent at once. Each of them first takes its job,
// and then looks at the jobs of the other one, so at least one of them notices. The agent postpones
// such a file. The backup waits for the agent's job, and then examines the file as any other. A
// backup also waits for an older backup.
//
// This only saves work. No copy relies on it.

const (
	// besideBackup is for how long an agent postpones a file that a backup has.
	besideBackup = 10 * time.Second
	// patience is how long a backup waits for a living worker whose transfers stand still.
	patience      = 2 * time.Minute
	drivePatience = time.Hour // the same for a destination with drives, which work unseen
)

// claim is a job of another worker.
type claim struct {
	*state.Job
	worker string
}

// splitByClaims returns the inodes that no living rival has in a job for a destination, the other
// inodes, and the jobs that have those. The inodes are sorted.
func (c *Copier) splitByClaims(to string, inos []format.Ino,
	isRival func(*state.WorkerNote) bool) (free, taken []format.Ino, claims []claim, _ error) {
	alive, _, err := c.worker.Workers()
	if err != nil {
		return nil, nil, nil, err
	}
	isTaken := make([]bool, len(inos))
	for _, w := range alive {
		if w.Name == c.worker.Name || !isRival(&w) {
			continue
		}
		jobs, err := c.worker.HeldBy(&w, state.CopyJob)
		if err != nil {
			return nil, nil, nil, err
		}
		for _, j := range slices.DeleteFunc(jobs, func(j *state.Job) bool { return j.Destination != to }) {
			list, err := c.worker.Inodes(j)
			if env.IgnoreGone(err) != nil {
				return nil, nil, nil, err
			}
			overlaps := false
			for _, ino := range list {
				if i, ok := slices.BinarySearch(inos, ino); ok {
					isTaken[i], overlaps = true, true
				}
			}
			if overlaps {
				claims = append(claims, claim{j, w.Name})
			}
		}
	}
	for i, ino := range inos {
		if isTaken[i] {
			taken = append(taken, ino)
		} else {
			free = append(free, ino)
		}
	}
	return free, taken, claims, nil
}

// leaveToBackups postpones the inodes that a backup has, and returns the others.
func (r *round) leaveToBackups(inos []format.Ino) ([]format.Ino, error) {
	isCommand := func(w *state.WorkerNote) bool { return w.Role != state.AgentRole }
	free, taken, _, err := r.splitByClaims(r.to, inos, isCommand)
	for _, ino := range taken {
		r.postpone(besideBackup, ino)
	}
	return free, err
}

// afterOthers calls copyAll for the inodes that no other worker copies to a destination, and then
// for the remaining ones, when those workers have finished, have died or stand still.
func (c *Copier) afterOthers(ctx context.Context, to string, inos []format.Ino,
	copyAll func([]format.Ino) error) error {
	goesFirst := func(w *state.WorkerNote) bool { return w.Role == state.AgentRole || w.Name < c.worker.Name }
	free, taken, claims, err := c.splitByClaims(to, inos, goesFirst)
	if err != nil {
		return err
	}
	if err := copyAll(free); err != nil || len(taken) == 0 {
		return err
	}
	if err := c.awaitClaims(ctx, to, claims); err != nil {
		return err
	}
	if err := c.AdoptOrphans(ctx, to); err != nil {
		return err
	}
	return copyAll(taken)
}

func (c *Copier) awaitClaims(ctx context.Context, to string, claims []claim) error {
	limit := patience
	if c.destinations.Traits(to).HasDrives() {
		limit = drivePatience
	}
	for last, moved := "", time.Now(); time.Since(moved) < limit; {
		busy, _, err := c.worker.Workers()
		if err != nil {
			return err
		}
		claims = slices.DeleteFunc(claims, func(j claim) bool { return c.worker.Exists(j.Job) == unix.ENOENT })
		busy = slices.DeleteFunc(busy, func(w state.WorkerNote) bool {
			return !slices.ContainsFunc(claims, func(j claim) bool { return j.worker == w.Name })
		})
		if len(busy) == 0 {
			return nil
		}
		shown, _, err := c.worker.TransfersOf(busy, "")
		if err != nil {
			return err
		}
		if now := progressOf(shown.Rows, to); now != last {
			last, moved = now, time.Now()
		}
		if !syncs.Sleep(ctx, state.QueuePoll/4) {
			return ctx.Err()
		}
	}
	c.env.Log.Warn("the copies of another process stand still, so this command makes them itself",
		"destination", to)
	return nil
}

// progressOf returns a text that changes while objects of a destination are written or read back.
func progressOf(rows []activity.Transfer, to string) string {
	var count, bytes int64
	for _, row := range rows {
		if row.Destination == to && (row.Kind == activity.Copy || row.Kind == activity.Verify) {
			count++
			bytes += row.BytesDone
		}
	}
	return fmt.Sprint(count, " ", bytes)
}

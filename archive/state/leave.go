// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/client"
	"scoutfs/format"
)

// stopGrace is how long a worker that was told to stop goes on with calls for its jobs. It has that
// time once for the work that it has begun, and once more to empty its directory.
const stopGrace = time.Second

// until returns the same queue, whose calls for jobs fail soon after the end of ctx. So no loop
// over jobs delays an exit.
func (q *Queue) until(ctx context.Context) *Queue {
	noticed := sync.OnceValue(time.Now)
	limited := *q
	limited.stopped = func() error {
		if ctx.Err() != nil && time.Since(noticed()) > stopGrace {
			return ctx.Err()
		}
		return nil
	}
	return &limited
}

// list returns the entries of a directory with jobs.
func (q *Queue) list(dir format.Ino) (list []client.DirEntry, _ error) {
	err := q.env.Volume.ReadDir(dir, func(e client.DirEntry) error {
		list = append(list, e)
		return q.stopped()
	})
	return list, err
}

// leave removes the directory of this worker. If that fails or takes too long, the worker lets its
// lease expire, so that the workers of all hosts and releases take over what is left at once.
func (w *Worker) leave(ctx context.Context) error {
	home, err := w.Home()
	release := w.beating.Acquire()
	w.heart.closeGauge()
	release()
	if err != nil {
		return env.Ignore(err, unix.ENOSPC) // it has never had a directory
	}
	if err = w.until(ctx).reclaim(w.Name, home); err == nil {
		return nil
	}
	self := &w.env.Process
	expired := WorkerInfo{Name: w.Name, Role: w.role, Host: self.Host, PID: self.PID, Seen: time.Unix(0, 0)}
	return env.First(env.Ignore(err, ctx.Err()), env.IgnoreGone(WriteNote(w.env.Volume, home, "member", expired)))
}

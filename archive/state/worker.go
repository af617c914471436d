// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Worker is this process while it works on the archive, as an agent or for a command. It has a
// directory in [WorkersDir] with the jobs that it has claimed.
type Worker struct {
	*Queue
	Name string

	role    string
	failing func() map[string]Failure
	beating env.Lock // keeps an older note from replacing a newer one
	heart   heart    // guarded by beating

	leftovers leftovers
	shown     []byte // the last note of [Worker.ShowTransfers]

	flagging  env.Lock
	staleFlag format.Ino // the directory with a flag that no call needs, or 0; guarded by flagging
}

// Join runs fn with this process as a worker. Jobs that it still has afterwards go back to the
// queue. failing gives the value of [WorkerInfo.Failing].
func (q *Queue) Join(
	ctx context.Context, role string, failing func() map[string]Failure, fn func(*Worker) error,
) error {
	w := &Worker{
		Queue: q.until(ctx), Name: q.env.NewID(), role: role, failing: failing,
		beating: env.NewLock(1), flagging: env.NewLock(1),
	}
	if err := q.checkOthers(); err != nil {
		return err
	}
	// Without a directory an agent still serves the programs that wait, and each heartbeat tries
	// again.
	_, err := w.beat()
	startsWithoutRoom := role == AgentRole && errors.Is(err, unix.ENOSPC)
	if err != nil && !startsWithoutRoom {
		w.heart.closeGauge()
		return err
	}
	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	heartbeat := func() error { return env.First(w.Announce(), w.removeStaleFlag(), w.Publish(w.leftovers.take()...)) }
	wg.Go(func() { q.env.Repeat(working, "heartbeat", Heartbeat, heartbeat) })
	err = fn(w)
	stop()
	wg.Wait()
	return env.First(err, w.leave(ctx), q.env.Volume.Commit())
}

// Announce renews the worker's note before the next heartbeat, if it has changed.
func (w *Worker) Announce() error {
	_, err := w.beat()
	return err
}

// Home returns the directory of this worker. What the worker leaves there is removed when it exits.
func (w *Worker) Home() (format.Ino, error) {
	workers, err := w.dir.Sub(WorkersDir)
	if err != nil {
		return 0, err
	}
	st, err := w.env.Volume.Lookup(workers, w.Name)
	if env.IsGone(err) {
		return w.beat()
	}
	return st.Ino, err
}

// Hold makes jobs for the inodes that this worker has claimed from the start.
func (w *Worker) Hold(s JobSpec, inos []format.Ino) (jobs []*Job, _ error) {
	for v := w.env.Volume; len(inos) > 0; {
		if err := w.stopped(); err != nil {
			return jobs, err
		}
		home, err := w.Home()
		if err != nil {
			return jobs, err
		}
		var b []byte
		n := 0
		for last := format.Ino(0); n < len(inos) && len(b) < maxJobBytes; n++ {
			b, last = binary.AppendVarint(b, int64(inos[n]-last)), inos[n]
		}
		// A job has its list before it has its name.
		j, tmp := &Job{JobSpec: s, Files: int64(n), dir: home, name: jobName(s, n), encoded: b}, "job-"+env.RandomName()
		if j.ino, err = v.Mknod(home, tmp, unix.S_IFREG|0o600, 0); err == nil {
			err = v.SetXattr(j.ino, inodesXattr, b)
		}
		if err == nil {
			err = w.take(home, tmp, home, j.name)
		}
		if err != nil {
			_ = v.Remove(home, tmp)
			return jobs, fmt.Errorf("add a job to %s: %w", w.dir.Path(WorkersDir, w.Name), err)
		}
		jobs, inos = append(jobs, j), inos[n:]
	}
	return jobs, nil
}

// Add puts jobs for the inodes into the queue.
func (w *Worker) Add(s JobSpec, inos []format.Ino) error {
	jobs, err := w.Hold(s, inos)
	return env.First(err, w.Publish(jobs...))
}

// Renew is [Worker.Add] for what is left of a job that this worker has. It adds nothing if that job
// is cancelled. The new jobs exist before it looks, so a later cancel finds them too.
func (w *Worker) Renew(old *Job, s JobSpec, inos []format.Ino) error {
	jobs, err := w.Hold(s, inos)
	if len(jobs) == 0 || w.Exists(old) != unix.ENOENT {
		return env.First(err, w.Publish(jobs...))
	}
	return env.First(err, w.finish(jobs, nil))
}

// Claim takes a job of the queue. It reports false if another worker was first.
func (w *Worker) Claim(j *Job) (bool, error) {
	if err := w.stopped(); err != nil || !j.isQueued {
		return false, err
	}
	home, err := w.Home()
	if err != nil {
		return false, err
	}
	if err = w.take(j.dir, j.name, home, j.name); err == nil {
		j.dir = home
	}
	return err == nil, env.IgnoreGone(err)
}

// take renames a job into the directory of this worker. A call that fails may have done that.
func (w *Worker) take(dir format.Ino, old string, home format.Ino, name string) error {
	err := w.env.Volume.Rename(dir, old, home, name)
	if env.IgnoreGone(err) != nil {
		_ = w.Publish(&Job{dir: home, name: name})
	}
	return err
}

// Work claims jobs that are wanted, with about limit inodes together, and calls [Worker.Do]. It
// reports whether there were any.
func (w *Worker) Work(kind string, limit int, wanted func(*Job) bool,
	fn func([]*Job, []format.Ino) error) (bool, error) {
	jobs, err := w.Queued(kind)
	if err != nil {
		return false, err
	}
	var claimed []*Job
	files := int64(0)
	for _, j := range jobs {
		if files >= int64(limit) || !wanted(j) {
			continue
		}
		ok, err := w.Claim(j)
		if err != nil {
			return false, env.First(err, w.Publish(claimed...))
		}
		if ok {
			claimed, files = append(claimed, j), files+j.Files
		}
	}
	if len(claimed) == 0 {
		return false, nil
	}
	return true, w.Do(claimed, fn)
}

// Do calls fn with jobs that this worker has, and with their inodes in order. It then removes the
// jobs, or puts them back into the queue if fn has failed.
func (w *Worker) Do(jobs []*Job, fn func([]*Job, []format.Ino) error) (err error) {
	var inos []format.Ino
	for _, j := range jobs {
		list, listErr := w.Inodes(j)
		inos, err = append(inos, list...), env.First(err, env.IgnoreGone(listErr))
	}
	if err == nil {
		slices.Sort(inos)
		err = fn(jobs, slices.Compact(inos))
	}
	return w.finish(jobs, err)
}

// Barrier commits a change, and returns its sequence number. The metadata device then has each
// transaction that was stable before the call, which the leader may report before it is written.
func (w *Worker) Barrier() (seq uint64, _ error) {
	v := w.env.Volume
	home, err := w.Home()
	if err != nil {
		return 0, err
	}
	if err := v.Chmod(home, 0o700); err != nil {
		return 0, err
	}
	attrs, err := v.Attrs(home)
	if err != nil {
		return 0, err
	}
	return attrs.MetaSeq, v.Commit()
}

// CatchUp waits until the index has all that any mount changed before the call. That takes at most
// 10 s while all mounts commit.
func (w *Worker) CatchUp(ctx context.Context) (err error) {
	v, seq := w.env.Volume, uint64(0)
	for range 2 { // the second transaction is newer than all that were open
		if seq, err = w.Barrier(); err != nil {
			return err
		}
	}
	for start := time.Now(); ctx.Err() == nil; syncs.Sleep(ctx, 20*time.Millisecond) {
		if stable, err := v.StableSeq(); err != nil || stable >= seq {
			return err
		}
		if time.Since(start) > time.Minute {
			w.env.Rare.Warn("stable", "waiting for a mount that does not commit: see 'scoutfs quorum-status'")
		}
	}
	return ctx.Err()
}

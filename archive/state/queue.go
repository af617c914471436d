// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/client"
	"scoutfs/format"
)

// This file keeps the archive's work in the volume. workers.go knows the processes that do it.
//
// A job is a list of inodes: an empty file with the list in an xattr. A worker claims a job by a
// rename into its own directory, and removes it when each inode is done or in another job. The jobs
// of a worker that has died go back to the queue. So a job may be done twice, but is never lost.

// Kinds of jobs.
const (
	CopyJob   = "copy"
	RecallJob = "recall"
	// ReleaseJob has files that a dump has found past release_after of their rule.
	ReleaseJob = "release"
)

// QueuePoll is how often an agent looks for jobs.
const QueuePoll = time.Second

const (
	inodesXattr = NotePrefix + "inodes"
	maxJobBytes = 60000
)

// JobSpec is what the name of a job says.
type JobSpec struct {
	Kind  string
	Group string // why it was queued, or the request that it is a part of
	Due   time.Time
	// Destination is the only one that the job is about, or empty. It stands last in the name.
	Destination string

	// These follow the random part of the name.
	User    *uint32 // the user whose application has caused a job of an agent, or nil
	Objects int64   // how many objects a recall reads; 0 if that is not known
	Medium  uint64  // the hash of the cartridge with these objects, or 0
}

// Job is a job in the queue or in the directory of a worker.
type Job struct {
	JobSpec
	Files int64

	dir, ino format.Ino
	name     string
	isQueued bool
	encoded  []byte // the inodes, once they were read
}

// Length returns how many places a recall takes in the queue, one for each object.
func (j *Job) Length() int64 { return max(j.Objects, 1) }

// IsQueued reports whether no worker had the job when it was listed.
func (j *Job) IsQueued() bool { return j.isQueued }

func jobName(s JobSpec, files int) string {
	name := fmt.Sprintf("%s.%d.%s.%d.%s", s.Kind, s.Due.UnixMicro(), s.Group, files, env.RandomName())
	if s.User != nil {
		name += fmt.Sprintf("_%d", *s.User)
	}
	if s.Objects > 0 {
		name += fmt.Sprintf("-%d-%x", s.Objects, s.Medium)
	}
	if s.Destination != "" {
		name += "." + s.Destination
	}
	return name
}

// parseJob returns nil for a name that is not that of a job.
func parseJob(dir format.Ino, e client.DirEntry) *Job {
	parts := strings.Split(e.Name+".", ".")
	if len(parts) < 6 {
		return nil
	}
	due, dueErr := strconv.ParseInt(parts[1], 10, 64)
	files, err := strconv.ParseInt(parts[3], 10, 64)
	if dueErr != nil || err != nil {
		return nil
	}
	spec := JobSpec{Kind: parts[0], Due: time.UnixMicro(due), Group: parts[2], Destination: parts[5]}
	run := strings.Split(parts[4], "-") // the job can be done without these fields
	_, user, _ := strings.Cut(run[0], "_")
	if uid, err := strconv.ParseUint(user, 10, 32); err == nil {
		spec.User = new(uint32(uid))
	}
	if len(run) == 3 {
		spec.Objects, _ = strconv.ParseInt(run[1], 10, 32)
		spec.Medium, _ = strconv.ParseUint(run[2], 16, 64)
	}
	return &Job{JobSpec: spec, Files: files, dir: dir, ino: e.Ino, name: e.Name}
}

// parseJobs returns the jobs of a kind, or of all kinds, in the order in which they are due.
func parseJobs(dir format.Ino, list []client.DirEntry, kind string) (jobs []*Job) {
	for _, e := range list {
		if j := parseJob(dir, e); j != nil && cmp.Or(kind, j.Kind) == j.Kind {
			jobs = append(jobs, j)
		}
	}
	slices.SortFunc(jobs, func(x, y *Job) int { return cmp.Or(x.Due.Compare(y.Due), cmp.Compare(x.name, y.name)) })
	return jobs
}

// Queue is the jobs and the workers of an archive.
type Queue struct {
	env *env.Env
	dir *Dir

	length  *atomic.Int64 // the length of the queue at the last listing
	stopped func() error  // see [Queue.until]
}

// NewQueue returns the queue of an archive.
func NewQueue(e *env.Env, dir *Dir) *Queue {
	return &Queue{env: e, dir: dir, length: new(atomic.Int64), stopped: func() error { return nil }}
}

// Backoff returns how much longer than usual a caller that polls the queue should pause. So the
// listings take a small share of the time even if the queue is long.
func (q *Queue) Backoff() time.Duration {
	return min(time.Duration(q.length.Load()/100)*100*time.Millisecond, time.Minute)
}

// Inodes returns the list of a job. The error is ESTALE if the job is done meanwhile.
func (q *Queue) Inodes(j *Job) (inos []format.Ino, _ error) {
	if err := q.load(j); err != nil {
		return nil, err
	}
	for b, last := j.encoded, format.Ino(0); ; inos = append(inos, last) {
		delta, n := binary.Varint(b)
		if n <= 0 {
			return inos, nil
		}
		b, last = b[n:], last+format.Ino(delta)
	}
}

func (q *Queue) load(j *Job) (err error) {
	if err := q.stopped(); err != nil {
		return err
	}
	if j.encoded == nil {
		j.encoded, err = q.env.Volume.GetXattr(j.ino, inodesXattr)
	}
	return env.Ignore(err, unix.ENODATA)
}

// Exists returns ENOENT if a job is not where it was.
func (q *Queue) Exists(j *Job) error {
	_, err := q.env.Volume.Lookup(j.dir, j.name)
	if env.IsGone(err) {
		return unix.ENOENT
	}
	return err
}

// Remove removes a job, unless it has moved since it was listed or claimed.
func (q *Queue) Remove(j *Job) error {
	_, err := q.TryRemove(j)
	return err
}

// TryRemove is [Queue.Remove], and reports whether the job was still there.
func (q *Queue) TryRemove(j *Job) (bool, error) {
	if err := q.stopped(); err != nil {
		return false, err
	}
	err := q.env.Volume.Remove(j.dir, j.name)
	return err == nil, env.IgnoreGone(err)
}

// publish moves a job of a worker into the queue, unless another process has done that.
func (q *Queue) publish(j *Job) error {
	if err := q.stopped(); err != nil {
		return err
	}
	dir, err := q.dir.Sub(QueueDir)
	if err != nil {
		return err
	}
	if err = q.env.Volume.Rename(j.dir, j.name, dir, j.name); err == nil {
		j.dir = dir
	}
	return env.Wrap(env.IgnoreGone(err), "add a job to %s", q.dir.Path(QueueDir))
}

// Queued returns the jobs of a kind that no worker has, in the order in which they are due.
func (q *Queue) Queued(kind string) ([]*Job, error) {
	dir, err := q.env.Volume.Lookup(q.dir.ino, QueueDir)
	var list []client.DirEntry
	if err == nil {
		list, err = q.list(dir.Ino)
	}
	if err != nil {
		return nil, env.Wrap(env.IgnoreGone(err), "read %s", q.dir.Path(QueueDir))
	}
	q.length.Store(int64(len(list)))
	jobs := parseJobs(dir.Ino, list, kind)
	for _, j := range jobs {
		j.isQueued = true
	}
	return jobs, nil
}

// All returns the jobs of a kind that workers have, then those of the queue. It may miss one that
// goes into the queue meanwhile.
func (q *Queue) All(kind string) ([]*Job, error) {
	queued, err := q.Queued(kind)
	if err != nil {
		return nil, err
	}
	_, workers, err := q.dir.List(WorkersDir)
	if err != nil {
		return nil, err
	}
	var jobs []*Job
	for _, m := range workers {
		list, err := q.list(m.Ino)
		if env.IgnoreGone(err) != nil {
			return nil, fmt.Errorf("read %s: %w", q.dir.Path(WorkersDir, m.Name), err)
		}
		jobs = append(jobs, parseJobs(m.Ino, list, kind)...)
	}
	isClaimed := make(map[format.Ino]bool, len(jobs))
	for _, j := range jobs {
		isClaimed[j.ino] = true
	}
	return append(jobs, slices.DeleteFunc(queued, func(j *Job) bool { return isClaimed[j.ino] })...), nil
}

// HeldBy returns the jobs of a kind that a worker has.
func (q *Queue) HeldBy(w *WorkerNote, kind string) ([]*Job, error) {
	list, err := q.list(w.home)
	return parseJobs(w.home, list, kind), env.Wrap(env.IgnoreGone(err), "read %s", q.dir.Path(WorkersDir, w.Name))
}

// Snapshot is All as of one moment, with the inodes of each job loaded. It lists the jobs until
// none has come, gone or moved meanwhile.
func (q *Queue) Snapshot(ctx context.Context, kind string) ([]*Job, error) {
	loaded := make(map[format.Ino][]byte)
	for last := ""; ctx.Err() == nil; {
		jobs, err := q.All(kind)
		if err != nil {
			return nil, err
		}
		now, err := q.describe(jobs)
		if err != nil {
			return nil, err
		}
		isWhole := true
		for _, j := range jobs {
			j.encoded = loaded[j.ino]
			if err := q.load(j); env.IsGone(err) {
				isWhole = false
			} else if err != nil {
				return nil, fmt.Errorf("read the job %s: %w", j.name, err)
			}
			loaded[j.ino] = j.encoded
		}
		if isWhole && now == last {
			return jobs, nil
		}
		last = now
	}
	return nil, ctx.Err()
}

// describe returns a text that changes with the jobs and with each change of their directories.
func (q *Queue) describe(jobs []*Job) (string, error) {
	var text strings.Builder
	workers, dirs, err := q.dir.List(WorkersDir)
	if err != nil {
		return "", err
	}
	queue, err := q.dir.Sub(QueueDir)
	if err != nil {
		return "", err
	}
	for _, d := range append(dirs, client.DirEntry{Ino: workers}, client.DirEntry{Ino: queue}) {
		st, err := q.env.Volume.Stat(d.Ino)
		if env.IgnoreGone(err) != nil {
			return "", err
		}
		fmt.Fprintln(&text, d.Ino, st.Mtime)
	}
	for _, j := range jobs {
		fmt.Fprintln(&text, j.dir, j.ino)
	}
	return text.String(), nil
}

// sentinel is a name in the queue that goes when a program such as rsync --delete empties it.
const sentinel = "intact"

// IsIntact reports whether no other program has emptied the queue since [Queue.MarkIntact].
func (q *Queue) IsIntact() (bool, error) {
	dir, err := q.dir.Sub(QueueDir)
	if err != nil {
		return false, err
	}
	_, err = q.env.Volume.Lookup(dir, sentinel)
	return err == nil, env.IgnoreGone(err)
}

// MarkIntact notes that the queue has all work, or that a scan will find it.
func (q *Queue) MarkIntact() error {
	dir, err := q.dir.Sub(QueueDir)
	if err == nil {
		_, err = q.env.Volume.Mknod(dir, sentinel, unix.S_IFREG|0o600, 0)
	}
	return env.Ignore(err, unix.EEXIST)
}

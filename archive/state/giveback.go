// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"sync"

	"scoutfs/archive/env"
)

// leftovers are jobs that a worker has failed to put into the queue, as on a full volume. No
// other process takes jobs from a living worker, so the worker tries again with each heartbeat.
type leftovers struct {
	mu     sync.Mutex
	byName map[string]Job // guarded by mu
}

func (l *leftovers) add(jobs []*Job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil {
		l.byName = make(map[string]Job)
	}
	for _, j := range jobs {
		l.byName[j.name] = Job{dir: j.dir, name: j.name}
	}
}

func (l *leftovers) take() (jobs []*Job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.byName {
		jobs = append(jobs, &j)
	}
	clear(l.byName)
	return jobs
}

// Publish moves jobs of this worker into the queue. After an error that happens later.
func (w *Worker) Publish(jobs ...*Job) error {
	for i, j := range jobs {
		if err := w.publish(j); err != nil {
			w.leftovers.add(jobs[i:])
			return err
		}
	}
	return nil
}

// finish removes jobs of this worker, or puts them back into the queue if err says that they have
// failed.
func (w *Worker) finish(jobs []*Job, err error) error {
	for err == nil && len(jobs) > 0 {
		if err = w.Remove(jobs[0]); err == nil {
			jobs = jobs[1:]
		}
	}
	return env.First(err, w.Publish(jobs...))
}

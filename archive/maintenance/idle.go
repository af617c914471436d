// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// idleBatch is how many inodes are queued at once for release_after. They about fill one job.
const idleBatch = 50_000

// idleSearch queues the files of a dump's walk that are due for release_after, so that this setting
// needs no walk of its own, and no release holds the dump up.
type idleSearch struct {
	*Tasks
	inos []format.Ino
	err  error
}

// newIdleSearch removes the jobs that earlier dumps have left, for example during a pause. The walk
// finds their files again.
func (m *Tasks) newIdleSearch() *idleSearch {
	jobs, err := m.worker.Queued(state.ReleaseJob)
	for _, j := range jobs {
		err = env.First(err, m.worker.Remove(j))
	}
	return &idleSearch{Tasks: m, err: err}
}

func (s *idleSearch) add(f *inode.File) {
	if f.IsIdle(s.dir.Policy(), s.env.Now()) && f.State() == inode.Releasable {
		s.inos = append(s.inos, f.Ino)
	}
	if len(s.inos) == idleBatch {
		s.queue()
	}
}

func (s *idleSearch) queue() {
	spec := state.JobSpec{Kind: state.ReleaseJob, Group: "idle", Due: s.env.Now()}
	s.err, s.inos = env.First(s.err, s.worker.Add(spec, s.inos)), nil
}

// finish queues the last files, and reports a failure.
func (s *idleSearch) finish(r *env.Report) {
	s.queue()
	if s.err != nil {
		s.env.Fail(r, "cannot queue files for release_after", "the queue", s.err)
	}
}

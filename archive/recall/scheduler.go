// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// maxExamined is from how many files in running jobs on no further job starts. They are in memory.
const maxExamined = 1 << 16

// scheduler starts the jobs that read from one destination. Users take turns.
//
// Each medium of an ordered store has at most one job, which reads one object at a time. In other
// stores the objects of all jobs share the slots, and a user gets another job when all objects of
// the last one have begun.
//
// Jobs use only the fields above the blank line.
type scheduler struct {
	*Recaller
	streams *syncs.FairSlots
	speed   *speed
	events  chan func() // which run calls for the jobs

	from    string
	request string // the only one that it serves, or empty
	onPoll  func() // is called from time to time while jobs run
	drives  int    // 0 unless the store is ordered
	askers  map[string]*asker
	turns   int
	lanes   map[lane]bool // the lanes that are taken
	running int           // the number of running jobs
	files   int64         // the number of files in the running jobs
	failure error
}

// asker is a user, root, the gateways, restGroup or orderedGroup.
type asker struct {
	id       uint32
	jobs     []*state.Job // the jobs at the last listing; the claim of a job that has gone fails
	lastTurn int
}

// lane is what only one job has at a time: a medium, or a user's place in the line for the slots.
type lane struct {
	medium uint64
	asker  *asker
}

// RecallDue does the jobs that are due and read from a destination. With an empty name it does
// those that name no destination of the policy.
func (r *Recaller) RecallDue(ctx context.Context, from string) error {
	return r.newScheduler(from).run(ctx)
}

func (r *Recaller) newScheduler(from string) *scheduler {
	return &scheduler{
		Recaller: r, streams: syncs.NewFairSlots(r.destinations.Recalls(from), 0), events: make(chan func()),
		from: from, onPoll: func() {}, askers: make(map[string]*asker), lanes: make(map[lane]bool),
		speed: &speed{began: time.Now()},
	}
}

// run returns when no job is due or runs, or none runs after a failure.
func (s *scheduler) run(ctx context.Context) error {
	for s.failure == nil || s.running > 0 {
		s.failure = env.First(s.failure, s.list(ctx))
		s.startJobs(ctx)
		if s.running == 0 {
			break
		}
		poll := time.After(state.QueuePoll + s.worker.Backoff())
		for poll != nil && s.running > 0 {
			select {
			case event := <-s.events:
				event()
				s.startJobs(ctx)
			case <-poll:
				s.onPoll()
				poll = nil
			}
		}
	}
	return cmp.Or(s.failure, ctx.Err())
}

// isDue also accepts jobs that a wrong clock has put off.
func (r *Recaller) isDue(j *state.Job) bool {
	ahead := -r.env.Since(j.Due)
	return ahead <= 0 || ahead > 2*cold.pause()
}

func (s *scheduler) wants(j *state.Job) bool {
	isHere := j.Destination == s.from || s.from == "" && s.dir.Policy().Destinations[j.Destination] == ""
	return isHere && cmp.Or(s.request, j.Group) == j.Group && s.isDue(j)
}

// list gives each user its jobs.
func (s *scheduler) list(ctx context.Context) error {
	for _, a := range s.askers {
		a.jobs = nil
	}
	jobs, err := s.worker.Queued(state.RecallJob)
	jobs = slices.DeleteFunc(jobs, func(j *state.Job) bool { return !s.wants(j) })
	if err != nil || len(jobs) == 0 {
		return err
	}
	s.drives = s.countDrives(ctx)
	defers := s.worker.Defers(s.from)
	for _, j := range jobs {
		// Several agents would take the drives from each other, and count on the same free space.
		if defers && (s.drives > 0 || isAgentsOwn(j)) {
			continue
		}
		name := askerOf(j)
		if s.askers[name] == nil {
			s.askers[name] = &asker{id: uint32(len(s.askers))}
		}
		s.askers[name].jobs = append(s.askers[name].jobs, j)
	}
	return nil
}

// countDrives takes a store that fails for a single drive, since the other copies may be on tape.
func (s *scheduler) countDrives(ctx context.Context) int {
	if s.destinations.Get(s.from).Reads.Pause() > 0 {
		return 1
	}
	store, err := s.destinations.Hasty().Store(ctx, s.from)
	if err != nil || store.Traits().IsSerial {
		return 1
	}
	return store.Traits().Drives
}

func (s *scheduler) laneOf(a *asker, j *state.Job) lane {
	if s.drives > 0 && j.Group != orderedGroup {
		return lane{medium: j.Medium}
	}
	return lane{asker: a}
}

// next takes the first job that can start, of the user whose last turn is longest ago.
func (s *scheduler) next() (best *asker, _ *state.Job) {
	at := 0
	for _, a := range s.askers {
		isLater := best != nil && cmp.Or(cmp.Compare(a.lastTurn, best.lastTurn), cmp.Compare(a.id, best.id)) > 0
		if isLater || s.lanes[lane{asker: a}] {
			continue
		}
		if i := slices.IndexFunc(a.jobs, func(j *state.Job) bool { return !s.lanes[s.laneOf(a, j)] }); i >= 0 {
			best = a
			at = i
		}
	}
	if best == nil {
		return nil, nil
	}
	j := best.jobs[at]
	copy(best.jobs[1:], best.jobs[:at])
	best.jobs = best.jobs[1:]
	return best, j
}

func (s *scheduler) startJobs(ctx context.Context) {
	for ctx.Err() == nil && (s.drives == 0 || s.running < s.drives) && s.files < maxExamined {
		a, j := s.next()
		if j == nil {
			return
		}
		isMine, err := s.worker.Claim(j)
		if err != nil {
			s.failure = err
			return
		}
		if isMine {
			s.start(ctx, a, j)
		}
	}
}

func (s *scheduler) start(ctx context.Context, a *asker, claimed *state.Job) {
	own := s.laneOf(a, claimed)
	s.lanes[own] = true
	s.turns++
	a.lastTurn = s.turns
	s.running++
	s.files += claimed.Files
	leaveLane := sync.OnceFunc(func() { delete(s.lanes, own) })
	j := &job{Recaller: s.Recaller, Job: claimed, speed: s.speed, acquire: env.NewLock(1).Acquire, onBegun: func() {}}
	if s.drives == 0 {
		j.acquire = func() func() { return s.streams.Acquire(a.id) }
		j.onBegun = func() { s.events <- leaveLane }
	}
	go func() {
		err := s.worker.Do([]*state.Job{claimed}, func([]*state.Job, []format.Ino) error { return j.do(ctx) })
		s.events <- func() {
			leaveLane()
			s.running--
			s.files -= claimed.Files
			s.failure = cmp.Or(s.failure, err)
		}
	}()
}

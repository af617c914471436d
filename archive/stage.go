// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Plan is what a bulk recall needs.
type Plan struct {
	Report
	Cold     int     `json:"cold_objects"` // must be fetched by the store first, which the estimate leaves out
	Seconds  float64 `json:"seconds"`
	Measured bool    `json:"measured"` // the estimate has the speed of the last bulk recall, not a guess
	Request  string  `json:"request,omitempty"`

	inodes map[place][]format.Ino
}

// A recall is estimated by its bytes, with an equivalent for each file and object.
const (
	guessedRate = 100e6 // bytes a second
	fileBytes   = 64 << 10
	objectBytes = 4 << 20
)

func (r *Report) recallCost() float64 {
	return float64(r.Bytes + r.Files*fileBytes + r.Objects*objectBytes)
}

// PlanStage finds the released files at and below the paths. It changes nothing.
func (a *Archive) PlanStage(ctx context.Context, paths []string) (*Plan, error) {
	p := &Plan{inodes: make(map[place][]format.Ino)}
	err := a.walk(ctx, paths, &p.Report, func(_ string, f *file) error {
		for at := range a.planRecalls([]*file{f}) {
			p.inodes[at] = append(p.inodes[at], f.Ino)
			p.add(f.Size)
		}
		return nil
	})
	unreachable := make(map[string]bool)
	for at := range p.inodes {
		if s, err := a.store(ctx, at.destination); err == nil && !unreachable[at.destination] {
			info, err := s.stat(ctx, objectKey(at.object))
			if unreachable[at.destination] = ignore(err, unix.ENOENT) != nil; info.Cold {
				p.Cold++
			}
		}
	}
	rate := 0.0
	err = cmp.Or(err, readNote(a.path(), "recall_rate", &rate))
	p.Time, p.Objects, p.Measured = time.Now(), int64(len(p.inodes)), rate > 0
	p.Seconds = p.recallCost() / cmp.Or(rate, guessedRate)
	return p, err
}

// Submit queues a plan, a job for each object, and sets its Request.
func (a *Archive) Submit(ctx context.Context, p *Plan) error {
	p.Request = randomName()
	return a.as(ctx, "stage", func() error {
		for _, at := range slices.SortedFunc(maps.Keys(p.inodes), func(x, y place) int { return cmp.Compare(x.object, y.object) }) {
			if err := a.enqueue(recallJob, p.Request, time.Now(), p.inodes[at]); err != nil {
				return err
			}
		}
		return nil
	})
}

// Await waits for a plan that was submitted, and reports the files that are online then. While no agent runs it does the work
// itself. It tells progress how many files are left.
func (a *Archive) Await(ctx context.Context, p *Plan, progress func(left int64)) (Report, error) {
	r := Report{Objects: p.Objects, Failed: p.Failed, Error: p.Error}
	err := a.as(ctx, "stage", func() error {
		for idle := 0; idle < 2; { // one look may miss a job that moves
			worked, err := false, error(nil)
			if a.coordinator() == "" {
				if err = a.reclaimDead(); err == nil {
					worked, err = a.recallSome(ctx, func(j *job) bool { return j.group == p.Request && isDue(j) })
				}
			}
			requests, listErr := a.requests()
			if err = cmp.Or(err, listErr, ctx.Err()); err != nil {
				return err
			}
			idle++
			if i := slices.IndexFunc(requests, func(q Request) bool { return q.ID == p.Request }); i >= 0 {
				idle = 0
				progress(requests[i].Files)
				if !worked {
					_ = sleep(ctx, queuePoll/4)
				}
			}
		}
		return nil
	})
	if err != nil {
		return r, err
	}
	for _, inos := range p.inodes {
		files, _ := a.examineAll(inos, &r)
		for _, f := range files {
			if f.offline == 0 {
				r.add(f.Size)
			} else {
				a.fail(&r, "a file is still released", f.Path(), errors.New(cmp.Or(f.recallError, "the request was cancelled, or the file released again")))
			}
		}
	}
	r.Time = time.Now()
	return r, nil
}

func (a *Archive) recallDue(ctx context.Context) (err error) {
	for more := true; more && err == nil; err = cmp.Or(err, ctx.Err()) {
		more, err = a.recallSome(ctx, isDue)
	}
	return err
}

// maxYield is how long a bulk recall pauses for waiting programs before its next piece, so that it never stands still.
const maxYield = time.Second

// recallSome does one recall job, and reports whether there was one.
func (a *Archive) recallSome(ctx context.Context, wanted func(*job) bool) (bool, error) {
	return a.work(recallJob, 1, wanted, func(jobs []*job, inos []format.Ino) error {
		start, j := time.Now(), jobs[len(jobs)-1]
		pace := func() error {
			for since := time.Now(); a.urgent.Load() > 0 && time.Since(since) < maxYield; {
				time.Sleep(5 * time.Millisecond)
			}
			return cmp.Or(ctx.Err(), unix.Access(j.path(), 0)) // Cancel removes it
		}
		var r Report
		var again []format.Ino
		var pause time.Duration
		files, _ := a.examineAll(inos, &r)
		for _, group := range a.planRecalls(files) {
			r.Objects++
			a.recallAll(ctx, group, pace, func(rc *recall) {
				if rc.retry > 0 {
					again, pause = append(again, rc.Ino), max(pause, rc.retry)
				} else if rc.err == nil {
					r.add(rc.Size)
				}
			})
		}
		if err := pace(); err != nil {
			return ignore(err, unix.ENOENT)
		}
		if r.Files > 0 && again == nil {
			return writeNote(a.path(), "recall_rate", r.recallCost()/time.Since(start).Seconds())
		}
		return a.enqueue(recallJob, j.group, time.Now().Add(pause), again)
	})
}

// Request is what is left of a bulk recall.
type Request struct {
	ID       string    `json:"id"`
	Files    int64     `json:"files"`
	Position int       `json:"position"` // of its first object in the queue, from 1
	Due      time.Time `json:"due"`
}

func (a *Archive) requests() ([]Request, error) {
	list := []Request{}
	jobs, err := a.allJobs(recallJob)
	for n, j := range jobs {
		i := slices.IndexFunc(list, func(q Request) bool { return q.ID == j.group })
		if i < 0 {
			i, list = len(list), append(list, Request{ID: j.group, Position: n + 1, Due: j.due})
		}
		list[i].Files += j.files
	}
	return list, err
}

// Cancel ends a bulk recall, or each if request is "all". Files that are back stay.
func (a *Archive) Cancel(request string) (Report, error) {
	r := Report{Time: time.Now()}
	for idle := 0; idle < 2; idle++ {
		jobs, err := a.allJobs(recallJob)
		for _, j := range jobs {
			if request == "all" || request == j.group {
				err, idle = cmp.Or(err, j.remove()), 0
				r.Files, r.Objects = r.Files+j.files, r.Objects+1
			}
		}
		if err != nil {
			return r, err
		}
	}
	if r.Objects == 0 && request != "all" {
		return r, fmt.Errorf("there is no request %s, 'scoutfs archive status' lists them: %w", request, unix.ENOENT)
	}
	return r, a.m.commit()
}

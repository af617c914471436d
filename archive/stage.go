// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/recall"
	"scoutfs/archive/users"
)

// Plan is what a bulk recall needs.
type Plan struct {
	Report
	Data     int64   `json:"data_bytes"`   // Bytes without the holes
	Cold     int     `json:"cold_objects"` // must be fetched by the store first, which the estimate leaves out
	Seconds  float64 `json:"seconds"`
	Measured bool    `json:"measured"` // the estimate has the speed of the last bulk recall, not a guess
	Request  string  `json:"request,omitempty"`

	inodes recall.Batch
	files  []users.File // replaces inodes in the plan of a [User]
}

// guessedRate is the speed of a bulk recall before one was measured, in bytes a second.
const guessedRate = 100e6

// PlanStage finds the released files at and below the paths. It changes nothing.
func (a *Archive) PlanStage(ctx context.Context, paths []string) (_ *Plan, err error) {
	p := new(Plan)
	p.inodes, p.Data, err = recall.Find(ctx, a.Env, a.Inodes, paths, &p.Report)
	if err != nil {
		return p, err
	}
	return p, a.estimate(ctx, p)
}

// estimate completes a plan that has its files.
func (a *Archive) estimate(ctx context.Context, p *Plan) error {
	rate := 0.0
	err := a.Dir.Note(recall.RateNote, &rate)
	p.Time = a.Env.Now()
	p.Cold = p.inodes.Cold(ctx, a.Destinations)
	p.Measured = rate > 0
	p.Seconds = recall.Cost(&Report{Files: p.Files, Bytes: p.Data, Objects: p.Objects}) / cmp.Or(rate, guessedRate)
	return err
}

// Submit queues a plan, and sets its Request.
func (a *Archive) Submit(ctx context.Context, p *Plan) error {
	p.Request = env.RandomName()
	return a.As(ctx, "stage", func(own *Parts) error { return own.Recaller.Submit(ctx, p.Request, p.inodes) })
}

// Await waits for a plan that was submitted, and reports the files that are online then. While no
// agent runs it does the work itself. It tells progress how many files are left.
func (a *Archive) Await(ctx context.Context, p *Plan, progress func(left int64)) (Report, error) {
	r := Report{Objects: p.Objects, Failed: p.Failed, Error: p.Error}
	progress = follower(a.Env, p, func() map[string]activity.Amount {
		if !a.Env.Meter.WantsTotal() {
			return nil
		}
		return a.progressOf(p.Request)
	}, progress)
	err := a.As(ctx, "stage", func(own *Parts) error {
		return own.Recaller.Await(ctx, p.Request, p.inodes, &r, progress)
	})
	r.Time = a.Env.Now()
	return r, err
}

// Cancel ends a bulk recall, or each if request is "all". Files that are back stay.
func (a *Archive) Cancel(request string) (Report, error) {
	return recall.Cancel(a.Env, a.Queue, a.Inodes, request)
}

// Release frees the space of the files at and below the paths. Those that their rule keeps online
// are left out; those that lack a verified copy count as failed.
func (a *Archive) Release(ctx context.Context, paths []string) (r Report, _ error) {
	err := a.logging(ctx, func() (err error) {
		r, err = a.Releaser.Release(ctx, paths)
		return err
	})
	return r, err
}

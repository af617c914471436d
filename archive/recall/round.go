// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"slices"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
)

// round tries one copy of each of some files.
type round struct {
	*Recaller
	options
	destinations *destination.Set
	from         *destination.Fetcher
	done         func(*recall)
	next         []*recall // the files that need another try

	warmed map[destination.Place]error
}

// tryFirst tries the first untried copy of each file, and returns the files that need another try.
// It returns none if the recall was stopped.
func (r *Recaller) tryFirst(ctx context.Context, list []*recall, o options, done func(*recall)) []*recall {
	set := r.destinations
	if o.purpose == requested && !o.followsWaiters { // the next copy may be slow or cost money
		set = set.Patient()
	}
	from := set.NewFetcher()
	defer from.Close()
	from.LeavesCold = true // another copy may be readable without a fetch, see cold.go
	from.SharesRanges = true
	from.IsUrgent = o.isUrgent
	slices.SortFunc(list, func(x, y *recall) int { return destination.Compare(x.untried[0].Copy, y.untried[0].Copy) })
	ctx, live := r.show(ctx, list, o)
	defer live.End()
	from.Pace = o.pace
	from.Progress = func(n int) {
		r.env.MeterFor(ctx).Advance(int64(n))
		live.Advance(n)
	}
	for _, rc := range list {
		from.Announce(rc.untried[0].Copy)
	}
	try := &round{
		Recaller: r, options: o, destinations: set, from: from, done: done, warmed: make(map[destination.Place]error),
	}
	for _, run := range splitBySize(list) {
		stage := try.stageEach
		if run.isSmall && o.batchesSmall {
			stage = try.stageBatches
		}
		if stage(ctx, run.files) != nil {
			return nil
		}
	}
	return try.next
}

// run is consecutive files of which all or none are small.
type run struct {
	files   []*recall
	isSmall bool
}

// splitBySize keeps the order of the files, so that one request still reads each object.
func splitBySize(list []*recall) (runs []run) {
	for _, rc := range list {
		small := isSmall(rc.File, rc.untried[0].Copy)
		if len(runs) == 0 || runs[len(runs)-1].isSmall != small {
			runs = append(runs, run{isSmall: small})
		}
		last := &runs[len(runs)-1]
		last.files = append(last.files, rc)
	}
	return runs
}

// hasteFor returns the haste for the first untried copy of a file. An application leaves a busy
// bucket for any other good copy, and a request only for one that costs neither money nor a tape.
func (r *round) hasteFor(rc *recall) *objects.Haste {
	isAtHand := func(c copyToTry) bool {
		return c.Destination != rc.untried[0].Destination && !c.Damaged && r.destinations.IsDirectory(c.Destination)
	}
	if rc.isHasty() && (r.isUrgent || slices.ContainsFunc(rc.untried, isAtHand)) {
		return objects.NewHaste()
	}
	return nil
}

// stageEach stages one file at a time. It fails only if the recall was stopped.
func (r *round) stageEach(ctx context.Context, files []*recall) error {
	for _, rc := range files {
		r.from.IsHasty = rc.isHasty()
		r.from.Haste = r.hasteFor(rc)
		rc.reach(activity.Of(ctx))
		result := r.stage(ctx, rc)
		if err := r.record(ctx, rc, result); err != nil {
			return err
		}
	}
	return nil
}

// stageBatches stages many small files at a time. It fails only if the recall was stopped.
func (r *round) stageBatches(ctx context.Context, files []*recall) error {
	var batch smallBatch
	for i, rc := range files {
		stop := r.fetchInto(ctx, &batch, rc)
		if stop == nil && !batch.isFull() && i < len(files)-1 {
			continue
		}
		if stop == nil {
			stop = r.yield(ctx)
		}
		if stop == nil || stop == errGivesWay { // staging needs nothing of the destination
			r.stageBatch(ctx, &batch)
		}
		if stop != nil {
			return stop
		}
	}
	return nil
}

func (r *round) stageBatch(ctx context.Context, batch *smallBatch) {
	if r.purpose == unasked { // an application has come to these files, and has its own recall
		batch.files = slices.DeleteFunc(batch.files, func(f fetched) bool {
			_, isActive := r.active.Load(f.Ino)
			return isActive
		})
	}
	staged, failed := r.stageSmall(ctx, batch, r.purpose)
	for _, rc := range staged {
		r.done(rc)
	}
	r.next = append(r.next, failed...)
}

// fetchInto adds a file to a batch, or records the failure of its copy.
func (r *round) fetchInto(ctx context.Context, batch *smallBatch, rc *recall) error {
	r.from.IsHasty = rc.isHasty() || r.staysInObject
	r.from.Haste = r.hasteFor(rc)
	rc.reach(activity.Of(ctx))
	if result := batch.fetch(ctx, r.from, rc); result != nil {
		return r.record(ctx, rc, result)
	}
	return ctx.Err()
}

// record finishes a file, or keeps it for the next round. If the recall was stopped it fails
// instead, because the result then says nothing about the copy.
func (r *round) record(ctx context.Context, rc *recall, result error) error {
	r.report(ctx, rc, result == nil)
	if err := r.yield(ctx); err != nil {
		return err
	}
	if result == nil {
		r.fetches.arrive(destination.PlaceOf(rc.untried[0].Copy))
	}
	rc.tried(result)
	if len(rc.untried) > 0 {
		r.next = append(r.next, rc)
		return nil
	}
	if r.purpose == requested {
		r.warm(ctx, rc)
	}
	r.finish(rc)
	r.showPause(ctx, rc)
	r.done(rc)
	return nil
}

// yield gives way to more urgent recalls, and fails if this one was stopped.
func (r *round) yield(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return r.pace(0)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/state"
)

// This file serves destinations that write a tape from a spool. Their drives should stream while
// there is much to write, and should rarely be loaded while there is little.

// spoolObjects is how many objects a round has, and how many are written to the spool at once.
const spoolObjects = 4

// create is [destination.Store.Create] for an object or a segment. It limits the unfinished uploads
// to a spool, which would all be late if they shared its rate.
func (r *round) create(ctx context.Context, s destination.Store, key string,
	size int64) (io.Writer, func(error) error) {
	if s.Traits().Writers == 0 {
		w, end := s.Create(ctx, key, size)
		return counted(ctx, w), end
	}
	kind, limit := destination.ObjectsPrefix, spoolObjects
	if !strings.HasPrefix(key, kind) { // a segment has the size of two objects
		kind = container.SegmentPrefix
		limit = 2 * s.Traits().Writers
	}
	release := sync.OnceFunc(r.sharedLock("spool "+kind, r.to, limit).Acquire())
	w, end := s.Create(ctx, key, size)
	return counted(ctx, w), func(err error) error {
		release()
		return end(err)
	}
}

// usualWait is the default wait of a policy. A shorter one asks for prompt copies in any
// destination.
const usualWait = 5 * time.Minute

// sparesLoad reports whether the items that do not fill an object wait once more. They do so until
// the clock passes a multiple of the destination's wait, so all agents write at the same time.
func (r *round) sparesLoad(jobs []*state.Job) bool {
	p := r.dir.Policy()
	wait := r.destinations.Traits(r.to).Wait.Truncate(p.Objects.Wait.Duration)
	if wait == 0 || p.Objects.Wait.Duration < usualWait {
		return false
	}
	last := r.began.Truncate(wait)
	isUrgent := func(it *item) bool {
		// If no agent has seen the change, the time of copy_within may have been over before it.
		latest := latestCopy(it.File, r.to)
		return it.withData && latest.Before(r.began) && (latest.After(last) || it.Rule.Within(r.to) < wait)
	}
	hasWaited := func(j *state.Job) bool { return !j.Due.After(last) }
	if slices.ContainsFunc(jobs, hasWaited) || slices.ContainsFunc(r.items, isUrgent) {
		return false
	}
	space, err := r.env.Volume.Space() // only a file with its copies can make room
	return err == nil && float64(space.Used) < p.Release.High/100*float64(space.Total)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
)

// This file serves destinations that write a tape from a spool. Their drives should stream while
// there is much to write, and should rarely be loaded while there is little.

// roundSpacing is the time between the starts of rounds that overlap. It lets the objects of one
// round stand in line before those of the next one, so the rounds also finish one after the other.
const roundSpacing = 5 * time.Second

// spoolObjects is how many objects a round has, and how many are written to the spool at once.
const spoolObjects = 4

// overlap repeats a round until it finds no more work, or fails. With a spool it runs several at
// once: one fills the spool, while each drive writes one and has the next one waiting.
func (c *Copier) overlap(ctx context.Context, to string, round func() (more bool, _ error)) (failure error) {
	type result struct {
		more bool
		err  error
	}
	results := make(chan result)
	for running, isDue := 0, true; ; {
		limit := 1 + 2*c.destinations.Traits(to).Writers
		isDue = isDue && running < limit && failure == nil && ctx.Err() == nil
		switch {
		case isDue && limit == 1:
			isDue, failure = round()
			continue
		case isDue:
			running++
			go func() {
				more, err := round()
				results <- result{more, err}
			}()
		case running == 0:
			return env.First(failure, ctx.Err())
		}
		select {
		case r := <-results:
			running--
			failure = env.First(failure, r.err)
			isDue = r.more && running == 0
		case <-time.After(roundSpacing):
			isDue = true
		}
	}
}

// create is [destination.Store.Create] for an object or a segment. It limits the unfinished uploads
// to a spool, which would all be late if they shared its rate.
func (r *round) create(ctx context.Context, s destination.Store, key string,
	size int64) (io.Writer, func(error) error) {
	if s.Traits().Writers == 0 {
		return s.Create(ctx, key, size)
	}
	kind, limit := destination.ObjectsPrefix, spoolObjects
	if !strings.HasPrefix(key, kind) { // a segment has the size of two objects
		kind = layout.SegmentPrefix
		limit = 2 * s.Traits().Writers
	}
	uploads, _ := r.uploads.LoadOrStore(kind+r.to, env.NewLock(limit))
	release := sync.OnceFunc(uploads.(env.Lock).Acquire())
	w, end := s.Create(ctx, key, size)
	return w, func(err error) error {
		release()
		return end(err)
	}
}

// busyInodes keeps rounds that overlap from copying the same file. A file is queued again whenever
// another destination records its copy.
type busyInodes struct{ inos sync.Map }

// gather is [round.gather], but postpones the inodes that another round has.
func (b *busyInodes) gather(ctx context.Context, r *round, inos []format.Ino) (rest []format.Ino, done func()) {
	if r.destinations.Traits(r.to).Writers == 0 {
		return r.gather(ctx, inos), func() {}
	}
	var own []format.Ino
	for _, ino := range inos {
		if _, isBusy := b.inos.LoadOrStore(ino, nil); isBusy {
			r.postpone(0, ino)
		} else {
			own = append(own, ino)
		}
	}
	free := func(list []format.Ino) {
		for _, ino := range list {
			b.inos.Delete(ino)
		}
	}
	rest = r.gather(ctx, own)
	free(rest)
	return rest, func() { free(own[:len(own)-len(rest)]) }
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
		latest, ok := latestCopy(it.File, r.to)
		return ok && it.withData && latest.Before(r.began) && (latest.After(last) || it.Rule.CopyWithin.Duration < wait)
	}
	hasWaited := func(j *state.Job) bool { return !j.Due.After(last) }
	if slices.ContainsFunc(jobs, hasWaited) || slices.ContainsFunc(r.items, isUrgent) {
		return false
	}
	space, err := r.env.Volume.Space() // only a file with its copies can make room
	return err == nil && float64(space.Used) < p.Release.High/100*float64(space.Total)
}

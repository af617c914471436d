// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"sync"
	"time"

	"scoutfs/archive/env"
	"scoutfs/format"
)

// roundSpacing is the time between the starts of the rounds for a spool. It lets the objects of one
// round stand in line before those of the next one, so the rounds also finish one after the other.
const roundSpacing = 5 * time.Second

// roundFunc does a round, and reports whether there may be more work. It may call startNext once,
// when it knows of more work and has begun to write its last object.
type roundFunc func(startNext func()) (more bool, _ error)

// overlap repeats a round until it finds no more work, or fails. Two rounds overlap, so that one
// writes while the one before reads its last objects back. A spool gets more: one fills the spool,
// while each drive writes one and has the next one waiting.
func (c *Copier) overlap(ctx context.Context, to string, round roundFunc) (failure error) {
	type result struct {
		more bool
		err  error
	}
	results, asks := make(chan result), make(chan struct{})
	running, isDue := 0, true
	for {
		limit := c.limitsFor(to).rounds
		mayStart := running < limit && failure == nil && ctx.Err() == nil
		switch {
		case isDue && mayStart && limit == 1:
			isDue, failure = round(func() {})
			continue
		case isDue && mayStart:
			isDue = false
			running++
			go func() {
				more, err := round(func() { asks <- struct{}{} })
				results <- result{more, err}
			}()
		case running == 0:
			return cmp.Or(failure, ctx.Err())
		}

		var spaced <-chan time.Time
		if c.destinations.Traits(to).Writers > 0 {
			spaced = time.After(roundSpacing)
		}
		select {
		case r := <-results:
			running--
			failure = cmp.Or(failure, r.err)
			isDue = isDue || r.more && running == 0
		case <-asks:
			isDue = true
		case <-spaced:
			isDue = running < limit
		}
	}
}

// sharedLock returns a lock that n goroutines of all rounds of a destination can hold at once.
func (c *Copier) sharedLock(name, to string, n int) env.Lock {
	type key struct {
		name, to string
		n        int
	}
	lock, _ := c.locks.LoadOrStore(key{name, to, n}, env.NewLock(n))
	return lock.(env.Lock)
}

// busyInodes keeps rounds that overlap from copying the same file. A file is queued again whenever
// another destination records its copy.
type busyInodes struct{ inos sync.Map }

// gather is [round.gather], but postpones the inodes that another round has.
func (b *busyInodes) gather(ctx context.Context, r *round, inos []format.Ino) (rest []format.Ino, done func()) {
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

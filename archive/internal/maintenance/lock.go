// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/internal/base/spill"
)

// maxRetainFailures is after how many failures a destination is taken to refuse all extensions.
const maxRetainFailures = 16

// needs says until when keys must stay locked.
type needs struct {
	space *spill.Space
	times *spill.Map
}

// need is one of [needs].
type need struct {
	key   string
	until time.Time
}

func newNeeds(space *spill.Space) needs { return needs{space, space.NewMap()} }

func decodeTime(value string) time.Time {
	return time.Unix(int64(spill.Number(value, 0)), int64(spill.Number(value, 1)))
}

func (n needs) until(key string) time.Time {
	if value, ok := n.times.Get(key); ok {
		return decodeTime(value)
	}
	return time.Time{}
}

func (n needs) all(yield func(need) bool) {
	n.times.Scan("")(func(key, value string) bool { return yield(need{key, decodeTime(value)}) })
}

func (n needs) add(key string, until time.Time) {
	if until.After(n.until(key)) {
		n.times.Put(key, spill.Key(uint64(until.Unix()), uint64(until.Nanosecond())))
	}
}

// addDump adds the two parts of a dump.
func (n needs) addDump(d *catalog.Summary, until time.Time) {
	n.add(destination.DumpsPrefix+d.ID+catalog.SummarySuffix, until)
	n.add(destination.DumpsPrefix+d.ID+catalog.EntriesSuffix, until)
}

// retainLive extends the locks of all that a survey refers to, whether or not the destination has
// stored it as a dump. s may be nil.
func (m *Tasks) retainLive(ctx context.Context, t *target, s *survey, r *env.Report) {
	lock := t.store.Traits().Lock
	if lock == 0 || s == nil {
		return
	}
	until := m.env.Now().Add(lock)
	n := newNeeds(t.shared)
	defer n.times.Clear()
	n.add(objects.Marker, until)
	n.addDump(s.Summary, until)
	for id := range s.live.in(t.name) {
		n.add(destination.ObjectKey(id), until)
	}
	owners, err := t.store.List(ctx, destination.OwnersPrefix)
	for _, o := range owners {
		n.add(o.Key, until)
	}
	m.reportUnlocked(ctx, t, env.First(n.retain(ctx, t.store), err), r)
}

// retainHistory extends the locks of the dumps that keep_deleted asks for, and of their objects.
func (p *repacker) retainHistory(ctx context.Context) {
	lock, keep := p.store.Traits().Lock, p.dir.Policy().Maintenance.KeepDeleted.Duration
	if lock == 0 || keep <= lock {
		return
	}
	h, err := p.readHistory(ctx)
	if err == nil {
		n, now := newNeeds(p.space), p.env.Now()
		defer n.times.Clear()
		for _, d := range slices.Backward(slices.Concat(h.foreign, h.own)) { // the longest locks first
			if left := d.Start.Add(keep).Sub(now); left > 0 {
				until := now.Add(min(left, lock))
				n.addDump(d, until)
				add := func(id string) { n.add(destination.ObjectKey(id), until) }
				err = env.First(err, d.EachLive(ctx, p.store, p.name, add))
			}
		}
		err = env.First(err, n.retain(ctx, p.store))
	}
	p.reportUnlocked(ctx, p.target, err, p.report)
}

func (m *Tasks) reportUnlocked(ctx context.Context, t *target, err error, r *env.Report) {
	if err != nil && ctx.Err() == nil {
		m.env.Fail(r, "locks are not extended, and will run out: check the permissions of the bucket", t.name, err)
	}
}

// retain extends the locks. It leaves missing objects to a verification.
func (n needs) retain(ctx context.Context, s destination.Store) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	var errs []error
	if err := n.addSegments(ctx, s); err != nil {
		errs = append(errs, err)
	}
	extend := func(_ int, one need) {
		if ctx.Err() != nil {
			return
		}
		if err := env.Ignore(s.Retain(ctx, one.key, one.until), unix.ENOENT); err != nil {
			mu.Lock()
			defer mu.Unlock()
			if errs = append(errs, err); len(errs) == maxRetainFailures || env.Is(err, destination.ErrStalled) {
				stop()
			}
		}
	}
	for batch := range env.Batches(n.all, askBatch) {
		env.Parallel(batch, extend)
	}
	if len(errs) > 0 {
		return fmt.Errorf("at least %d objects, the first: %w", len(errs), errs[0])
	}
	return n.space.Err()
}

// keepDeleted is how old a dump must be before those before it go. With locks it is so old that
// theirs have run out: a dump that stays keeps all objects from being deleted.
func (p *repacker) keepDeleted() time.Duration {
	keep := p.dir.Policy().Maintenance.KeepDeleted.Duration
	if t := p.store.Traits(); t.Lock > 0 {
		return max(keep, t.Lock) + t.Slack() + min(t.Slack(), maxSkew)
	}
	return keep
}

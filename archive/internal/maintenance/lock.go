// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
)

// maxRetainFailures is after how many failures a destination is taken to refuse all extensions.
const maxRetainFailures = 16

// needs says until when keys must stay locked.
type needs map[string]time.Time

func (n needs) add(key string, until time.Time) {
	if until.After(n[key]) {
		n[key] = until
	}
}

// addDump adds what a restore from a dump needs in a destination.
func (n needs) addDump(d *catalog.Summary, name string, until time.Time) {
	n.add(destination.DumpsPrefix+d.ID+catalog.SummarySuffix, until)
	n.add(destination.DumpsPrefix+d.ID+catalog.EntriesSuffix, until)
	for id := range d.Live[name] {
		n.add(destination.ObjectKey(id), until)
	}
}

// retainLive extends the locks of all that a survey refers to, whether or not the destination has
// stored it as a dump. s may be nil.
func (m *Tasks) retainLive(ctx context.Context, t *target, s *survey, r *env.Report) {
	lock := t.store.Traits().Lock
	if lock == 0 || s == nil {
		return
	}
	until := m.env.Now().Add(lock)
	n := needs{objects.Marker: until}
	n.addDump(s.Summary, t.name, until)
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
		n, now := make(needs), p.env.Now()
		for _, d := range slices.Concat(h.foreign, h.own) {
			if left := d.Start.Add(keep).Sub(now); left > 0 {
				n.addDump(d, p.name, now.Add(min(left, lock)))
			}
		}
		err = n.retain(ctx, p.store)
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
	env.Parallel(slices.Sorted(maps.Keys(n)), func(_ int, key string) {
		if ctx.Err() != nil {
			return
		}
		if err := env.Ignore(s.Retain(ctx, key, n[key]), unix.ENOENT); err != nil {
			mu.Lock()
			defer mu.Unlock()
			if errs = append(errs, err); len(errs) == maxRetainFailures || env.Is(err, destination.ErrStalled) {
				stop()
			}
		}
	})
	if len(errs) > 0 {
		return fmt.Errorf("at least %d objects, the first: %w", len(errs), errs[0])
	}
	return nil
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

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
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
	n.add(destination.SummaryKey(d.ID), until)
	n.add(destination.DumpsPrefix+d.ID+catalog.EntriesSuffix, until)
}

// lockNote is followed by the name of a destination.
const lockNote = "locked."

// lockPeriod says which locks of a destination are known to be long enough. All extensions within a
// quarter of the lock's time aim at the same end, so this note replaces a record of each object.
type lockPeriod struct {
	Address uint64        `json:"address"` // the checksum of the destination's address
	Until   time.Time     `json:"until"`
	Dump    string        `json:"dump"`    // the objects of this dump are locked until then
	History time.Duration `json:"history"` // the keep_deleted for which older dumps were locked
}

// presentPeriod returns the note of a destination, or an empty one if that is of another period.
func (m *Tasks) presentPeriod(t *target) lockPeriod {
	traits := t.store.Traits()
	now := lockPeriod{
		Address: checksum(t.store.String()),
		Until:   m.env.Now().Add(traits.Lock + traits.Slack()).Truncate(traits.Slack()),
	}
	var noted lockPeriod
	if m.dir.Note(lockNote+t.name, &noted) == nil && noted.Address == now.Address && noted.Until.Equal(now.Until) {
		return noted
	}
	return now
}

// notePeriod may fail, which only makes the next task ask the destination again.
func (m *Tasks) notePeriod(t *target, period lockPeriod) { _ = m.dir.SetNote(lockNote+t.name, period) }

// lockedObjects returns the IDs of the objects that need no extension in a period.
func (period lockPeriod) lockedObjects(ctx context.Context, t *target, space *spill.Space) *spill.Map {
	ids := space.NewMap()
	dump := catalog.Summary{ID: period.Dump}
	if dump.ID != "" && dump.EachLive(ctx, t.store, t.name, func(id string) { ids.Put(id, "") }) != nil {
		ids.Clear()
	}
	return ids
}

// retainLive extends the locks of all that a survey refers to, whether or not the destination has
// stored it as a dump. s may be nil.
func (m *Tasks) retainLive(ctx context.Context, t *target, s *survey, r *env.Report) {
	if t.store.Traits().Lock == 0 || s == nil {
		return
	}
	period := m.presentPeriod(t)
	locked := period.lockedObjects(ctx, t, t.shared)
	defer locked.Clear()
	n := newNeeds(t.shared)
	defer n.times.Clear()
	n.add(objects.Marker, period.Until)
	n.addDump(s.Summary, period.Until)
	for id := range s.live.in(t.name) {
		if !locked.Has(id) {
			n.add(destination.ObjectKey(id), period.Until)
		}
	}
	owners, err := t.store.List(ctx, destination.OwnersPrefix)
	for _, o := range owners {
		n.add(o.Key, period.Until)
	}
	err = cmp.Or(n.retain(ctx, t.store), err)
	if err != nil {
		period.History = 0
	} else if _, err := t.store.Stat(ctx, destination.SummaryKey(s.ID)); err == nil {
		period.Dump = s.ID
	}
	m.notePeriod(t, period)
	m.reportUnlocked(ctx, t, err, r)
}

// retainHistory extends the locks of the dumps that keep_deleted asks for, and of their objects.
// Once in a period is enough, since each later dump of that period extends its own.
func (p *repacker) retainHistory(ctx context.Context) {
	lock, keep := p.store.Traits().Lock, p.dir.Policy().Maintenance.KeepDeleted.Duration
	if lock == 0 || keep <= lock {
		return
	}
	period := p.presentPeriod(p.target)
	if period.History >= keep {
		return
	}
	period.History = keep
	err := p.retainDumps(ctx, period)
	if err == nil {
		p.notePeriod(p.target, period)
	}
	p.reportUnlocked(ctx, p.target, err, p.report)
}

func (p *repacker) retainDumps(ctx context.Context, period lockPeriod) error {
	h, err := p.readHistory(ctx)
	if err != nil {
		return err
	}
	locked := period.lockedObjects(ctx, p.target, p.space)
	defer locked.Clear()
	n := newNeeds(p.space)
	defer n.times.Clear()
	for _, d := range slices.Backward(slices.Concat(h.foreign, h.own)) { // the longest locks first
		until := d.Start.Add(period.History + p.store.Traits().Slack())
		if until.After(period.Until) {
			until = period.Until
		}
		if p.env.Since(d.Start) >= period.History {
			continue
		}
		n.addDump(d, until)
		err = env.First(err, d.EachLive(ctx, p.store, p.name, func(id string) {
			if !locked.Has(id) {
				n.add(destination.ObjectKey(id), until)
			}
		}))
	}
	return env.First(err, n.retain(ctx, p.store))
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
	return cmp.Or(ctx.Err(), n.space.Err())
}

// keepDeleted is how old a dump must be before those before it go.
func (p *repacker) keepDeleted() time.Duration { return slices.Max(p.claims.times) }

// withLock makes a keep_deleted so long that the locks of the dumps have run out by then: a locked
// dump keeps all objects from being deleted.
func (p *repacker) withLock(keep time.Duration) time.Duration {
	if t := p.store.Traits(); t.Lock > 0 {
		return max(keep, t.Lock) + t.Slack() + min(t.Slack(), maxSkew)
	}
	return keep
}

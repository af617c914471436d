// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// leftoverAge is how long the part of a dump stays that has no readable summary.
const leftoverAge = 24 * time.Hour

// history is the dumps of a destination.
type history struct {
	own     []*catalog.Summary      // the oldest first
	foreign []*catalog.Summary      // the dumps of the volumes that owned the destination before
	parts   map[string]objects.Info // keyed by key
}

func (p *repacker) readHistory(ctx context.Context) (*history, error) {
	return p.readHistoryWith(ctx, catalog.ReadHistory)
}

func (p *repacker) readHistoryWith(
	ctx context.Context, read func(context.Context, destination.Store) (catalog.History, error),
) (*history, error) {
	parts, err := p.store.List(ctx, destination.DumpsPrefix)
	if err != nil {
		return nil, err
	}
	all, err := read(ctx, p.store)
	if err != nil {
		return nil, err
	}
	for id, err := range all.Damaged {
		p.env.Log.Warn("a dump is damaged and of no use: check the destination",
			"destination", p.name, "dump", id, "err", err)
	}
	h := &history{parts: make(map[string]objects.Info)}
	for fsid, dumps := range all.Volumes {
		if fsid == uint64(p.now.Generation) {
			h.own = dumps
			continue
		}
		for _, d := range dumps {
			// A dump without a record is of a take-over that may still succeed. It goes later,
			// as a leftover.
			_, hasRecord, err := p.audit.Get(d.ID)
			if err != nil {
				return nil, err
			}
			if hasRecord || p.audit.Unannounced.Has(d.ID) {
				h.foreign = append(h.foreign, d)
			}
		}
	}
	for _, o := range parts {
		h.parts[o.Key] = o
	}
	return h, nil
}

// stored returns when a dump was stored, by the clock of the destination.
func (h *history) stored(d *catalog.Summary) time.Time {
	return h.parts[destination.SummaryKey(d.ID)].Modified
}

// present returns the moment of the survey.
func (p *repacker) present(h *history) moment {
	m := moment{p.now.Start, h.stored(p.now.Summary), p.now.Uptime}
	if m.Store.IsZero() {
		m.Store = m.Host
	}
	return m
}

// usualGap is the longest time between two dumps that is no sign of a wrong clock.
func (p *repacker) usualGap() time.Duration {
	return 2 * min(p.dir.Policy().Maintenance.DumpEvery.Duration, 30*24*time.Hour)
}

// findBase returns the index in h.own of the newest good dump that is older than keep, or -1. A
// file that was deleted since is in that dump, or in an object that it does not cover.
func (p *repacker) findBase(ctx context.Context, h *history, keep time.Duration) (int, error) {
	var moments []moment
	for _, d := range h.own {
		if d.ID == p.now.ID || d.Seq > p.now.Seq {
			break
		}
		moments = append(moments, moment{d.Start, h.stored(d), d.Uptime})
	}
	for i, age := range slices.Backward(ages(append(moments, p.present(h)), p.usualGap())) {
		if i == len(moments) { // the survey
			if keep == 0 && p.isStored && i < len(h.own) && h.own[i].ID == p.now.ID {
				return i, nil
			}
			continue
		}
		d := h.own[i]
		if max(age, 0) < keep || d.Missing > 0 && len(d.Unreadable) == 0 {
			continue
		}
		_, err := catalog.ReadSummary(ctx, p.store, d.ID)
		if err == nil {
			err = checkDump(ctx, p.store, d)
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, destination.ErrStalled) {
			return i, err
		}
		p.env.Log.Warn("cannot read a dump, so an older one stays: check the destination",
			"destination", p.name, "dump", d.ID, "err", err)
	}
	return -1, nil
}

// doomed is what a repack is about to delete from a destination.
type doomed struct {
	dumps   map[string]*catalog.Summary // keyed by ID
	objects destination.ObjectSet

	endsForeign bool // the dumps of the earlier owners have expired
}

// unused returns the objects that the survey covers and does not refer to.
func (p *repacker) unused() destination.ObjectSet {
	list := destination.NewObjectSet(p.space)
	for o := range p.covered.All() {
		if _, isUsed := p.now.live.bytesIn(p.name, destination.ObjectID(o.Key)); !isUsed {
			list.Add(o)
		}
	}
	return list
}

// spare takes the objects that some dumps refer to out of a listing.
func (p *repacker) spare(ctx context.Context, list destination.ObjectSet, dumps ...*catalog.Summary) error {
	for _, d := range dumps {
		if list.IsEmpty() {
			break
		}
		if err := d.EachLive(ctx, p.store, p.name, list.Remove); err != nil {
			return err
		}
	}
	return nil
}

// expire deletes the dumps before the base, and the objects that the base covers and no later dump
// needs.
func (p *repacker) expire(ctx context.Context) error {
	unused, read := p.unused(), catalog.ReadHistory
	if unused.IsEmpty() { // no object can go, so the lists of the dumps do not matter
		read = catalog.ReadHeads
	}
	h, err := p.readHistoryWith(ctx, read)
	if err != nil {
		return err
	}
	d, err := p.expired(ctx, h, unused)
	if err != nil {
		return err
	}
	if err := p.deleteLeftovers(ctx, h); err != nil || d == nil {
		return err
	}
	list, _ := catalog.Abandonments(p.dir, p.name) // their dumps are among the foreign ones
	if len(list) > 0 && d.endsForeign {
		if err := p.mayDelete(ctx); err != nil {
			return err
		}
		if err := catalog.SetAbandonments(p.dir, p.name, nil); err != nil {
			return err
		}
	}
	return p.delete(ctx, d)
}

// expired returns what has been unused for its keep_deleted and has no hold, or nil if no dump is
// old enough. All dumps stay for the longest of these times, since a gap among them would give
// wrong states for the times in it.
func (p *repacker) expired(ctx context.Context, h *history, unused destination.ObjectSet) (*doomed, error) {
	c := p.claims
	if c.areAlike() {
		return p.olderThanTime(ctx, h, c.times[0], unused)
	}
	idle := newIdleSet(p.space)
	all := &doomed{objects: idle.objects}
	for _, keep := range c.times {
		d, err := p.olderThanTime(ctx, h, keep, unused.Clone())
		if err != nil {
			return nil, err
		}
		if d == nil {
			break
		}
		idle.add(d.objects, keep)
		if keep == c.longest() {
			all.dumps, all.endsForeign = d.dumps, true
		}
	}
	return all, p.spareKept(ctx, h, idle)
}

// olderThanTime returns what can go if all files have the same keep_deleted, or nil.
func (p *repacker) olderThanTime(
	ctx context.Context, h *history, keep time.Duration, unused destination.ObjectSet,
) (*doomed, error) {
	if p.isDry && keep == 0 { // the base would be the dump that a real run writes
		d := &doomed{dumps: make(map[string]*catalog.Summary), objects: unused}
		return d, p.rescue(ctx, d, p.now.Summary, h.own)
	}
	i, err := p.findBase(ctx, h, keep)
	if err != nil || i < 0 {
		return nil, err
	}
	return p.doomedBy(ctx, h, i, unused)
}

// doomedBy returns the dumps and the unused objects that can go if h.own[i] is the base.
func (p *repacker) doomedBy(ctx context.Context, h *history, i int, unused destination.ObjectSet) (*doomed, error) {
	base, older := h.own[i], slices.Concat(h.foreign, h.own[:i])
	d := &doomed{dumps: make(map[string]*catalog.Summary), objects: unused, endsForeign: true}
	for _, dump := range older {
		d.dumps[dump.ID] = dump
	}
	err := p.spare(ctx, d.objects, h.own[i:]...)
	if err != nil {
		return nil, err
	}
	if d.objects, err = p.olderThan(ctx, h, base, d.objects); err != nil {
		return nil, err
	}
	return d, p.rescue(ctx, d, base, h.own[:i])
}

// olderThan returns the objects of a listing that a dump covers.
func (p *repacker) olderThan(
	ctx context.Context, h *history, d *catalog.Summary, list destination.ObjectSet,
) (destination.ObjectSet, error) {
	if d.Covers(p.name) && !list.IsEmpty() {
		older := destination.NewObjectSet(p.space)
		return older, d.EachCovered(ctx, p.store, p.name, func(id string) {
			if o, ok := list.Get(id); ok {
				older.Add(o)
			}
		})
	}
	// A dump of release 0.2 does not say, so both clocks and the index must agree.
	return list.Where(func(o objects.Info) bool {
		isOlder := destination.ObjectID(o.Key) < d.ID && !o.Modified.After(h.stored(d))
		if !isOlder || o.Cold {
			return isOlder
		}
		err := p.store.ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			isOlder = isOlder && (fsid != uint64(d.Generation) || e.Seq <= d.Seq)
			return nil
		})
		return isOlder && env.Ignore(err, container.ErrDamaged) == nil
	}), nil
}

// deleteLeftovers deletes the parts of dumps that were interrupted or are damaged, and the
// dumps of refused take-overs.
func (p *repacker) deleteLeftovers(ctx context.Context, h *history) error {
	isKnown := make(map[string]bool)
	for _, d := range slices.Concat(h.own, h.foreign) {
		isKnown[d.ID] = true
	}
	d := &doomed{dumps: make(map[string]*catalog.Summary), objects: destination.NewObjectSet(p.space)}
	for key, o := range h.parts {
		id, ok := strings.CutSuffix(strings.TrimPrefix(key, destination.DumpsPrefix), catalog.EntriesSuffix)
		if !ok {
			id, ok = strings.CutSuffix(id, catalog.SummarySuffix)
		}
		if ok && !isKnown[id] && p.present(h).Store.Sub(o.Modified).Abs() > max(leftoverAge, p.keepDeleted()) {
			d.dumps[id] = nil
		}
	}
	if err := catalog.DeleteStrayGuides(ctx, p.store, func() error { return p.mayDelete(ctx) }); err != nil {
		return err
	}
	return p.delete(ctx, d)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// sweepSegments deletes the segments of deleted heads and of abandoned copies.
func (p *repacker) sweepSegments(ctx context.Context) error {
	needed := func(keep func(id string)) error {
		h, err := p.readHistory(ctx)
		if err != nil {
			return err
		}
		offer := func(id string) {
			if container.SetOf(id) != "" && !p.deleted.Has(id) {
				keep(id)
			}
		}
		for id := range p.now.live.in(p.name) {
			offer(id)
		}
		for _, d := range slices.Concat(h.own, h.foreign) {
			if err := d.EachLive(ctx, p.store, p.name, offer); err != nil {
				return err
			}
		}
		return nil
	}
	heads := env.Filter(p.covered.IDs(), func(id string) bool {
		return container.SetOf(id) != "" &&
			!p.deleted.Has(id)
	})
	return p.copier.SweepSegments(ctx, p.store, p.name, heads, needed, p.mayDelete, p.report)
}

// noteDeleted keeps the next audit from taking an object for lost. It also lets the segments of a
// head go although a dump refers to it, which a full destination needs.
func (p *repacker) noteDeleted(o objects.Info) {
	id := destination.ObjectID(o.Key)
	p.deleted.Put(id, "")
	p.hasChanged = true
	record := p.audit.Recorded(id)
	record.Listed, record.IsGone = o.Size, true
	_ = p.audit.Put(id, record) // otherwise that audit asks for a dump
}

// leastSize returns how many bytes the deletion of an object frees at least.
func leastSize(o objects.Info) int64 {
	return o.Size + container.SetOf(destination.ObjectID(o.Key)).Size()
}

// addSegments gives segments the time of their heads.
func (n needs) addSegments(ctx context.Context, s destination.Store) error {
	sets := newNeeds(n.space)
	hasHeads := false
	for head := range n.all {
		if set := container.SetOf(destination.ObjectID(head.key)); set != "" {
			sets.add(string(set), head.until)
			hasHeads = true
		}
	}
	if !hasHeads {
		return nil
	}
	return s.Each(ctx, container.SegmentPrefix, func(o objects.Info) {
		set, _ := container.ParseSegmentKey(o.Key)
		n.add(o.Key, sets.until(string(set)))
	})
}

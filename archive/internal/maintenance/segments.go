// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"slices"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/objects"
)

// sweepSegments deletes the segments of deleted heads and of abandoned copies.
func (p *repacker) sweepSegments(ctx context.Context) error {
	needed := func() (ids []string, _ error) {
		h, err := p.readHistory(ctx)
		if err != nil {
			return nil, err
		}
		for _, d := range slices.Concat(h.own, h.foreign, []*catalog.Summary{p.now.Summary}) {
			for id := range d.Live[p.name] {
				if layout.SetOf(id) != "" && !p.deleted[id] {
					ids = append(ids, id)
				}
			}
		}
		return ids, nil
	}
	return p.copier.SweepSegments(ctx, p.store, p.name, needed, p.mayDelete, p.report)
}

// noteDeleted lets the segments of a head go although a dump refers to it, which a full destination
// needs.
func (p *repacker) noteDeleted(id string) {
	if layout.SetOf(id) == "" {
		return
	}
	if p.deleted == nil {
		p.deleted = make(map[string]bool)
	}
	p.deleted[id] = true
}

// leastSize returns how many bytes the deletion of an object frees at least.
func leastSize(o objects.Info) int64 {
	return o.Size + layout.SetOf(destination.ObjectID(o.Key)).Size()
}

// addSegments gives segments the time of their heads.
func (n needs) addSegments(ctx context.Context, s destination.Store) error {
	sets := make(needs)
	for key, until := range n {
		if set := layout.SetOf(destination.ObjectID(key)); set != "" {
			sets.add(string(set), until)
		}
	}
	if len(sets) == 0 {
		return nil
	}
	list, err := s.List(ctx, layout.SegmentPrefix)
	for _, o := range list {
		set, _ := layout.ParseSegmentKey(o.Key)
		n.add(o.Key, sets[string(set)])
	}
	return err
}

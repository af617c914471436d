// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"maps"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/objects"
)

// countSegments notes how many segments the heads in a listing have before their first gap.
func (s *Source) countSegments(ctx context.Context, name string, store destination.Store, list []objects.Info) error {
	heads := make(map[string]layout.Set)
	for _, o := range list {
		if id := destination.ObjectID(o.Key); layout.SetOf(id) != "" {
			heads[id] = layout.SetOf(id)
		}
	}
	if len(heads) == 0 {
		return nil
	}
	segments, err := store.List(ctx, layout.SegmentPrefix)
	counts := make(map[layout.Set]int64)
	for _, o := range segments {
		if set, i := layout.ParseSegmentKey(o.Key); i == counts[set] {
			counts[set]++
		}
	}
	if s.segments == nil {
		s.segments = make(map[destination.Place]int64)
	}
	for id, set := range heads {
		s.segments[destination.Place{Destination: name, Object: id}] = counts[set]
	}
	return env.Wrap(err, "list the segments")
}

// lacksSegments reports whether a copy is segmented and not whole.
func (s *Source) lacksSegments(c *container.Copy) bool {
	set := layout.SetOf(c.Object)
	return set != "" && s.segments[destination.PlaceOf(c)] < set.Count(destination.StoredBytes(c))
}

// unalias corrects the destinations of segmented copies in an entry of release 0.2.
func unalias(e *container.Entry) *container.Entry {
	for i := range e.Copies {
		e.Copies[i].Destination = layout.Unalias(e.Copies[i].Destination)
	}
	return e
}

// unalias does the same for a summary, so that a repack keeps what such a dump needs.
func (s *Summary) unalias() {
	for alias, live := range maps.Clone(s.Live) {
		name := layout.Unalias(alias)
		if name == alias {
			continue
		}
		delete(s.Live, alias)
		if s.Live[name] == nil {
			s.Live[name] = make(map[string]int64)
		}
		maps.Copy(s.Live[name], live)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/internal/base/spill"
)

// inventory is what one destination has listed.
type inventory struct {
	objects  destination.Listing
	segments destination.SegmentCounts
	warm     *spill.Map // the IDs of the warm indexes that can be read, if any object is cold
}

func (s *Source) list(ctx context.Context, store destination.Store) (_ *inventory, err error) {
	in := &inventory{warm: s.Space.NewMap()}
	if in.objects, err = store.Objects(ctx, s.Space); err != nil {
		return nil, err
	}
	if in.segments, err = store.CountSegments(ctx, in.objects); err != nil {
		return nil, err
	}
	for range env.Filter(in.objects.All(), func(o objects.Info) bool { return o.Cold }) {
		return in, store.Each(ctx, destination.IndexesPrefix, func(o objects.Info) {
			if !o.Cold {
				in.warm.Put(strings.TrimPrefix(o.Key, destination.IndexesPrefix), "")
			}
		})
	}
	return in, nil
}

// places is a sequence of objects.
type places = iter.Seq[destination.Place]

func placeKey(at destination.Place) string { return at.Destination + "\x00" + at.Object }

// allObjects is the [places] of all destinations.
func (s *Source) allObjects(yield func(destination.Place) bool) {
	for _, name := range slices.Sorted(maps.Keys(s.listed)) {
		for id := range s.listed[name].objects.IDs() {
			if !yield(destination.Place{Destination: name, Object: id}) {
				return
			}
		}
	}
}

// CountObjects returns how many objects the destinations have.
func (s *Source) CountObjects() (n int64) {
	for range s.allObjects {
		n++
	}
	return n
}

// Forget makes the source take an object for deleted.
func (s *Source) Forget(at destination.Place) {
	if s.exists(at) {
		s.listed[at.Destination].objects.Remove(at.Object)
	}
}

func (s *Source) exists(at destination.Place) bool {
	in := s.listed[at.Destination]
	return in != nil && in.objects.Has(at.Object)
}

// info describes an object that exists.
func (s *Source) info(at destination.Place) objects.Info {
	o, _ := s.listed[at.Destination].objects.Get(at.Object)
	return o
}

// Has reports whether the object of a copy exists, with all its segments.
func (s *Source) Has(c *container.Copy) bool {
	return s.exists(destination.PlaceOf(c)) &&
		!s.listed[c.Destination].segments.Lack(c.Object, destination.StoredBytes(c))
}

// IsCold reports whether the store must fetch an object before it can be read.
func (s *Source) IsCold(at destination.Place) bool { return s.info(at).Cold }

// hasColdIndex reports whether the store must fetch an object before its index can be read.
func (s *Source) hasColdIndex(at destination.Place) bool {
	return s.IsCold(at) && !s.listed[at.Destination].warm.Has(at.Object)
}

// withoutOldCold leaves out the objects with cold indexes that the oldest dump refers to. They may
// be all of a large archive, and each would be fetched whole on the chance that it also has a
// deleted file.
func (s *Source) withoutOldCold(ctx context.Context, list places) places {
	return func(yield func(destination.Place) bool) {
		left := 0
		isKnown := sync.OnceValue(func() bool { return s.readOldestLive(ctx) })
		for at := range list {
			if len(s.dumps) > 0 && s.hasColdIndex(at) && (!isKnown() || s.liveIn(s.dumps[0], at) != "") {
				left++
			} else if !yield(at) {
				return
			}
		}
		if left > 0 {
			s.env.Rare.Warn("cold", "cold objects are not searched for files that were deleted before the oldest "+
				"dump: if a file is missing, move them to another storage class and repeat the command",
				"objects", left)
		}
	}
}

// readOldestLive is [Source.readLive] for the oldest dump, from any store. It counts a failure.
func (s *Source) readOldestLive(ctx context.Context) (ok bool) {
	var err error
	for _, store := range s.stores {
		if err = s.readLive(ctx, store, s.dumps[0].ID); err == nil {
			return true
		}
	}
	s.env.Fail(s.report, "cannot read a dump: cold objects are not searched", s.dumps[0].ID, err)
	return false
}

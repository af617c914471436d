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
	objects  destination.ObjectSet
	segments destination.SegmentCounts
	warm     *spill.Map // the IDs of the warm indexes that can be read, if any object is cold
}

func (tl *Timeline) list(ctx context.Context, store destination.Store) (_ *inventory, err error) {
	in := &inventory{warm: tl.Space.NewMap()}
	if in.objects, err = store.Objects(ctx, tl.Space); err != nil {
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
func (tl *Timeline) allObjects(yield func(destination.Place) bool) {
	for _, name := range slices.Sorted(maps.Keys(tl.listed)) {
		for id := range tl.listed[name].objects.IDs() {
			if !yield(destination.Place{Destination: name, Object: id}) {
				return
			}
		}
	}
}

// CountObjects returns how many objects the destinations have.
func (tl *Timeline) CountObjects() (n int64) {
	for range tl.allObjects {
		n++
	}
	return n
}

// Forget makes the timeline take an object for deleted.
func (tl *Timeline) Forget(at destination.Place) {
	if tl.exists(at) {
		tl.listed[at.Destination].objects.Remove(at.Object)
	}
}

func (tl *Timeline) exists(at destination.Place) bool {
	in := tl.listed[at.Destination]
	return in != nil && in.objects.Has(at.Object)
}

// info describes an object that exists.
func (tl *Timeline) info(at destination.Place) objects.Info {
	o, _ := tl.listed[at.Destination].objects.Get(at.Object)
	return o
}

// Has reports whether the object of a copy exists, with all its segments.
func (tl *Timeline) Has(c *container.Copy) bool {
	return tl.exists(destination.PlaceOf(c)) &&
		!tl.listed[c.Destination].segments.Lack(c.Object, destination.StoredBytes(c))
}

// IsCold reports whether the store must fetch an object before it can be read.
func (tl *Timeline) IsCold(at destination.Place) bool { return tl.info(at).Cold }

// hasColdIndex reports whether the store must fetch an object before its index can be read.
func (tl *Timeline) hasColdIndex(at destination.Place) bool {
	return tl.IsCold(at) && !tl.listed[at.Destination].warm.Has(at.Object)
}

// withoutOldCold leaves out the objects with cold indexes that the oldest dump refers to. They may
// be all of a large archive, and each would be fetched whole on the chance that it also has a
// deleted file.
func (tl *Timeline) withoutOldCold(ctx context.Context, list places) places {
	return func(yield func(destination.Place) bool) {
		left := 0
		isKnown := sync.OnceValue(func() bool { return tl.readOldestLive(ctx) })
		for at := range list {
			if len(tl.dumps) > 0 && tl.hasColdIndex(at) && (!isKnown() || tl.liveIn(tl.dumps[0], at) != "") {
				left++
			} else if !yield(at) {
				return
			}
		}
		if left > 0 {
			tl.env.Rare.Warn("cold", "cold objects are not searched for files that were deleted before the oldest "+
				"dump: if a file is missing, move them to another storage class and repeat the command",
				"objects", left)
		}
	}
}

// readOldestLive is [Timeline.readLive] for the oldest dump, from any store. It counts a failure.
func (tl *Timeline) readOldestLive(ctx context.Context) (ok bool) {
	var err error
	for _, store := range tl.stores {
		if err = tl.readLive(ctx, store, tl.dumps[0].ID); err == nil {
			return true
		}
	}
	tl.env.Fail(tl.report, "cannot read a dump: cold objects are not searched", tl.dumps[0].ID, err)
	return false
}

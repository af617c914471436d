// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// inventory is what one destination has listed.
type inventory struct {
	objects  destination.ObjectSet
	segments destination.SegmentCounts
	warm     *spill.Map // the IDs of the warm indexes that can be read, if any object is cold

	// ask adds one object to the other fields. It is nil if they have a whole listing.
	ask func(id string)
}

func (tl *Timeline) list(ctx context.Context, name string, store destination.Store) (err error) {
	in := &inventory{warm: tl.Space.NewMap()}
	if in.objects, err = store.Objects(ctx, tl.Space); err != nil {
		return err
	}
	if in.segments, err = store.CountSegments(ctx, in.objects); err != nil {
		return err
	}
	if err := in.listWarm(ctx, store); err != nil {
		return err
	}
	tl.listed[name] = in
	return nil
}

func (in *inventory) listWarm(ctx context.Context, store destination.Store) error {
	for range env.Filter(in.objects.All(), func(o objects.Info) bool { return o.Cold }) {
		return store.Each(ctx, destination.IndexesPrefix, func(o objects.Info) {
			if !o.Cold {
				in.warm.Put(strings.TrimPrefix(o.Key, destination.IndexesPrefix), "")
			}
		})
	}
	return nil
}

// askSingly gives a destination an inventory that asks for each object when it is first needed.
func (tl *Timeline) askSingly(ctx context.Context, name string) {
	in := &inventory{
		objects: destination.NewObjectSet(tl.Space), segments: destination.NewSegmentCounts(tl.Space),
		warm: tl.Space.NewMap(),
	}
	asked := tl.Space.NewMap()
	in.ask = func(id string) {
		if !asked.Has(id) && tl.failure == nil {
			asked.Put(id, "")
			tl.failure = env.Ignore(in.describe(ctx, tl.stores[name], id), unix.ENOENT)
		}
	}
	tl.listed[name] = in
}

func (in *inventory) describe(ctx context.Context, store destination.Store, id string) error {
	o, err := store.Describe(ctx, destination.ObjectKey(id))
	if err != nil {
		return err
	}
	in.objects.Add(o)
	if set := container.SetOf(id); set != "" {
		err = in.segments.CountSet(ctx, store, set)
	}
	if err != nil || !o.Cold {
		return err
	}
	if o, err = store.Describe(ctx, destination.IndexesPrefix+id); err == nil && !o.Cold {
		in.warm.Put(id, "")
	}
	return err
}

// Listed returns the IDs of all dumps and objects of a destination, with the sizes of the objects.
func (tl *Timeline) Listed(name string) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for _, id := range tl.dumpsIn[name] {
			if !yield(id, 0) {
				return
			}
		}
		tl.listed[name].objects.All()(func(o objects.Info) bool { return yield(destination.ObjectID(o.Key), o.Size) })
	}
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

// Forget makes the timeline take some objects for deleted.
func (tl *Timeline) Forget(objects map[destination.Place]bool) { tl.forgotten = objects }

func (tl *Timeline) exists(at destination.Place) bool {
	in := tl.listed[at.Destination]
	if in == nil || tl.forgotten[at] {
		return false
	}
	if in.ask != nil {
		in.ask(at.Object)
	}
	return in.objects.Has(at.Object)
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

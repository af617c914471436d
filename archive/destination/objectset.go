// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"iter"
	"path"
	"strconv"
	"strings"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// ObjectSet is some objects of one destination, by their IDs. Its memory does not grow with them.
// It is empty after a failure of its space, so a caller must check [spill.Space.Err] before it
// acts.
type ObjectSet struct {
	space   *spill.Space
	records *spill.Map // an empty value stands for a removed object
}

// NewObjectSet returns a set without objects.
func NewObjectSet(space *spill.Space) ObjectSet { return ObjectSet{space, space.NewMap()} }

// Objects lists the objects of a store.
func (s Store) Objects(ctx context.Context, space *spill.Space) (ObjectSet, error) {
	objs := NewObjectSet(space)
	return objs, s.eachObject(ctx, "", objs.Add)
}

// eachObject lists one day, or all if day is empty. It leaves out the keys that no ID leads to.
func (s Store) eachObject(ctx context.Context, day string, fn func(objects.Info)) error {
	return s.Each(ctx, path.Join(ObjectsPrefix, day)+"/", func(o objects.Info) {
		if ObjectKey(ObjectID(o.Key)) == o.Key {
			fn(o)
		}
	})
}

// Err returns the failure of the set's space.
func (objs ObjectSet) Err() error { return objs.space.Err() }

// Add adds an object.
func (objs ObjectSet) Add(o objects.Info) { objs.records.Put(ObjectID(o.Key), EncodeInfo(o)) }

// EncodeInfo returns the description of an object, without its key, as a value for a [spill.Map].
func EncodeInfo(o objects.Info) string {
	numbers := spill.Key(uint64(o.Size), uint64(o.Modified.Unix()), uint64(o.Modified.Nanosecond()))
	return numbers + strconv.FormatBool(o.Cold)
}

// DecodeInfo undoes [EncodeInfo].
func DecodeInfo(key, value string) objects.Info {
	number := func(i int) int64 { return int64(spill.Number(value, i)) }
	return objects.Info{Key: key, Size: number(0), Modified: time.Unix(number(1), number(2)), Cold: value[3*8] == 't'}
}

// Get describes an object.
func (objs ObjectSet) Get(id string) (_ objects.Info, ok bool) {
	if value, _ := objs.records.Get(id); value != "" {
		return DecodeInfo(ObjectKey(id), value), true
	}
	return objects.Info{}, false
}

// Has reports whether the set has an object.
func (objs ObjectSet) Has(id string) bool {
	value, _ := objs.records.Get(id)
	return value != ""
}

// Remove takes an object out, if it is there.
func (objs ObjectSet) Remove(id string) {
	if objs.Has(id) {
		objs.records.Put(id, "")
	}
}

// IDs returns the IDs in ascending order.
func (objs ObjectSet) IDs() iter.Seq[string] {
	return func(yield func(string) bool) {
		objs.records.Scan("")(func(id, value string) bool { return value == "" || yield(strings.Clone(id)) })
	}
}

// All returns the objects in the order of their IDs.
func (objs ObjectSet) All() iter.Seq[objects.Info] {
	return func(yield func(objects.Info) bool) {
		objs.records.Scan("")(func(id, value string) bool {
			return value == "" || yield(DecodeInfo(ObjectKey(id), value))
		})
	}
}

// IsEmpty reports whether the set has no object.
func (objs ObjectSet) IsEmpty() bool { return env.IsEmpty(objs.IDs()) }

// Where returns a new set with the objects that keep accepts.
func (objs ObjectSet) Where(keep func(objects.Info) bool) ObjectSet {
	kept := NewObjectSet(objs.space)
	for o := range env.Filter(objs.All(), keep) {
		kept.Add(o)
	}
	return kept
}

// Clone returns a new set with the same objects.
func (objs ObjectSet) Clone() ObjectSet { return objs.Where(func(objects.Info) bool { return true }) }

// SegmentCounts says how many segments each set has before its first gap, and how many bytes these
// take.
type SegmentCounts struct{ records *spill.Map }

// NewSegmentCounts returns counts without any set.
func NewSegmentCounts(space *spill.Space) SegmentCounts { return SegmentCounts{space.NewMap()} }

// CountSegments lists the segments of a store, unless none of its objects is a head.
func (s Store) CountSegments(ctx context.Context, objs ObjectSet) (SegmentCounts, error) {
	counts := NewSegmentCounts(objs.space)
	for range env.Filter(objs.IDs(), func(id string) bool { return container.SetOf(id) != "" }) {
		return counts, env.Wrap(s.Each(ctx, container.SegmentPrefix, counts.add), "list the segments")
	}
	return counts, nil
}

// CountSet adds the segments of one set.
func (c SegmentCounts) CountSet(ctx context.Context, s Store, set container.SegmentSet) error {
	return s.Each(ctx, set.Prefix(), c.add)
}

// SegmentBytes returns the sum of the listed sizes of a set's segments.
func (s Store) SegmentBytes(ctx context.Context, set container.SegmentSet) (n int64, _ error) {
	err := s.Each(ctx, set.Prefix(), func(o objects.Info) { n = env.SumOf(n, o.Size) })
	return n, err
}

func (c SegmentCounts) add(o objects.Info) {
	if set, i := container.ParseSegmentKey(o.Key); i == c.number(set, 0) {
		c.records.Put(string(set), spill.Key(uint64(i+1), uint64(env.SumOf(c.Bytes(set), o.Size))))
	}
}

func (c SegmentCounts) number(set container.SegmentSet, i int) int64 {
	if value, ok := c.records.Get(string(set)); ok {
		return int64(spill.Number(value, i))
	}
	return 0
}

// Bytes returns the sum of the listed sizes.
func (c SegmentCounts) Bytes(set container.SegmentSet) int64 { return c.number(set, 1) }

// Lack reports whether an object is a head that has too few segments for some bytes of data.
func (c SegmentCounts) Lack(id string, bytes int64) bool {
	set := container.SetOf(id)
	return set != "" && c.number(set, 0) < set.Count(bytes)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// uncovered is the period of the objects that no dump covers.
const uncovered = math.MaxInt

// coverage is what a timeline keeps of the lists of its dumps.
type coverage struct {
	coveredBy  *spill.Map      // keyed by place: the [dumpRank] of the first dump that covers the object
	hasCovered map[string]bool // the dumps that are in coveredBy
	live       *spill.Map      // keyed by dump and place: the bytes that the dump refers to
	hasLive    map[string]bool // the dumps that are in live
}

func newCoverage(space *spill.Space) coverage {
	return coverage{space.NewMap(), make(map[string]bool), space.NewMap(), make(map[string]bool)}
}

// dumpRank returns a string that sorts as [OldestFirst] does.
func dumpRank(sum *Summary) string { return spill.Key(sum.Seq) + sum.ID }

// readSummary also notes the objects that a dump is the first to cover.
func (tl *Timeline) readSummary(ctx context.Context, store destination.Store, id string) (*Summary, error) {
	if tl.hasCovered[id] {
		return ReadSummary(ctx, store, id)
	}
	var rank string
	isFirst := func(key string) bool {
		old, ok := tl.coveredBy.Get(key)
		return !ok || rank < old
	}
	// The rest of the summary may be damaged. If its Seq follows the list, there are only more
	// candidates.
	candidates := tl.Space.NewMap()
	defer candidates.Clear()
	sum, err := visitSummary(ctx, store, id, visitor{Covered: func(at destination.Place, sum *Summary) {
		if rank == "" {
			rank = dumpRank(sum)
		}
		if key := placeKey(at); isFirst(key) {
			candidates.Put(key, "")
		}
	}})
	if err != nil || !tl.hasGeneration(uint64(sum.Generation)) {
		return sum, err
	}
	if sum.covers == nil {
		return sum, tl.readLive(ctx, store, id)
	}
	rank = dumpRank(sum)
	for key := range candidates.Scan("") {
		if isFirst(key) {
			tl.coveredBy.Put(key, rank)
		}
	}
	tl.hasCovered[id] = true
	return sum, nil
}

// readLists replaces a brief summary with the whole one, and reports whether any store has that.
func (tl *Timeline) readLists(ctx context.Context, d *dump) bool {
	for d.isBrief && len(d.from) > 0 && tl.failure == nil {
		switch sum, err := tl.readSummary(ctx, d.from[0], d.ID); {
		case err == nil:
			d.Summary = sum
		case env.Is(err, container.ErrDamaged, unix.ENOENT), len(d.from) > 1 && ctx.Err() == nil:
			d.from = d.from[1:]
			tl.noteDamage(d.ID, err)
		default:
			tl.failure = err
		}
	}
	return !d.isBrief
}

// readBackTo must precede a question about the periods after dump i. It reads that summary, and
// older ones only for a destination of which it says nothing.
func (tl *Timeline) readBackTo(ctx context.Context, i int) {
	for _, name := range slices.Sorted(maps.Keys(tl.stores)) {
		for j, d := range slices.Backward(tl.dumps[:i+1]) {
			if (j == i || slices.Contains(tl.dumpsIn[name], d.ID)) && tl.readLists(ctx, d) && d.Covers(name) {
				break
			}
		}
	}
}

// readLive prepares [Timeline.liveIn] for a dump.
func (tl *Timeline) readLive(ctx context.Context, store destination.Store, id string) error {
	if tl.hasLive[id] {
		return nil
	}
	_, err := visitSummary(ctx, store, id, visitor{Live: func(at destination.Place, bytes int64) {
		tl.live.Put(id+"\x00"+placeKey(at), spill.Key(uint64(bytes)))
	}})
	tl.hasLive[id] = err == nil
	return err
}

// liveIn returns the encoded number of bytes that a dump refers to in an object, or "".
func (tl *Timeline) liveIn(d *dump, at destination.Place) string {
	bytes, _ := tl.live.Get(d.ID + "\x00" + placeKey(at))
	return bytes
}

// period returns the number of the first dump that covers an object.
func (tl *Timeline) period(at destination.Place) int {
	first := len(tl.dumps)
	if rank, ok := tl.coveredBy.Get(placeKey(at)); ok {
		first, _ = tl.findDump(&Summary{Seq: spill.Number(rank, 0), ID: rank[8:]})
	}
	for i := 1; i < first; i++ {
		d, before := tl.dumps[i], tl.dumps[i-1]
		if d.covers != nil || d.isBrief || before.Seq == d.Seq {
			continue
		}
		// A dump of release 0.2 may refer to an object whose copies were being recorded
		// while it ran. That is over if the dump before has found the same copies.
		if bytes := tl.liveIn(d, at); bytes != "" && bytes == tl.liveIn(before, at) {
			return i
		}
	}
	if first == len(tl.dumps) {
		return uncovered
	}
	return first
}

// objectsOf returns the objects of the periods from first to last. It leaves out tree objects,
// whose indexes are empty.
func (tl *Timeline) objectsOf(ctx context.Context, first, last int) places {
	tl.readBackTo(ctx, first-1)
	return env.Filter(tl.allObjects, func(at destination.Place) bool {
		p := tl.period(at)
		return first <= p && p <= last && !copier.HasEmptyIndex(at.Object) && tl.belongs(at)
	})
}

// WarnOfMissing logs if a later dump has listed objects of the tree's time that are not there. Only
// their indexes could say which files they have changed.
func (t *Tree) WarnOfMissing() {
	if !t.hasEnd() {
		return
	}
	var first destination.Place
	count := 0
	for key, rank := range t.coveredBy.Scan("") {
		if t.Dump != nil && rank <= dumpRank(t.Dump) {
			continue
		}
		name, id, _ := strings.Cut(strings.Clone(key), "\x00")
		at := destination.Place{Destination: name, Object: id}
		isNeeded := t.listed[name] != nil && !t.isLateObject(at) && !copier.HasEmptyIndex(id)
		if isNeeded && !t.exists(at) {
			first = cmp.Or(first, at)
			count++
		}
	}
	if count > 0 {
		t.env.Log.Warn("objects of that time are missing, so files may be absent or have older contents: "+
			"name a destination that is complete", "at", FormatTime(t.until), "objects", count,
			"destination", first.Destination, "first", destination.ObjectKey(first.Object))
	}
}

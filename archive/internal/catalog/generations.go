// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"math"

	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/internal/base/spill"
)

// uncovered is the generation of the objects that no dump covers.
const uncovered = math.MaxInt

// coverage is what a source keeps of the lists of its dumps.
type coverage struct {
	coveredBy  *spill.Map      // by place: the [dumpRank] of the first dump that covers the object
	hasCovered map[string]bool // the dumps that are in coveredBy
	live       *spill.Map      // by dump and place: the bytes that the dump refers to
	hasLive    map[string]bool // the dumps that are in live
}

func newCoverage(space *spill.Space) coverage {
	return coverage{space.NewMap(), make(map[string]bool), space.NewMap(), make(map[string]bool)}
}

// dumpRank returns a string that sorts as [OldestFirst] does.
func dumpRank(sum *Summary) string { return spill.Key(sum.Seq) + sum.ID }

// readSummary also notes the objects that a dump is the first to cover.
func (s *Source) readSummary(ctx context.Context, store destination.Store, id string) (*Summary, error) {
	if s.hasCovered[id] {
		return ReadSummary(ctx, store, id)
	}
	var rank string
	isFirst := func(key string) bool {
		old, ok := s.coveredBy.Get(key)
		return !ok || rank < old
	}
	// The rest of the summary may be damaged. If its Seq follows the list, there are only more
	// candidates.
	candidates := s.Space.NewMap()
	defer candidates.Clear()
	sum, err := visitSummary(ctx, store, id, visitor{Covered: func(at destination.Place, sum *Summary) {
		if rank == "" {
			rank = dumpRank(sum)
		}
		if key := placeKey(at); isFirst(key) {
			candidates.Put(key, "")
		}
	}})
	if err != nil || uint64(sum.Fsid) != s.fsid {
		return sum, err
	}
	if sum.covers == nil {
		return sum, s.readLive(ctx, store, id)
	}
	rank = dumpRank(sum)
	for key := range candidates.Scan("") {
		if isFirst(key) {
			s.coveredBy.Put(key, rank)
		}
	}
	s.hasCovered[id] = true
	return sum, nil
}

// readLive prepares [Source.liveIn] for a dump.
func (s *Source) readLive(ctx context.Context, store destination.Store, id string) error {
	if s.hasLive[id] {
		return nil
	}
	_, err := visitSummary(ctx, store, id, visitor{Live: func(at destination.Place, bytes int64) {
		s.live.Put(id+"\x00"+placeKey(at), spill.Key(uint64(bytes)))
	}})
	s.hasLive[id] = err == nil
	return err
}

// liveIn returns the encoded number of bytes that a dump refers to in an object, or "".
func (s *Source) liveIn(d *dump, at destination.Place) string {
	bytes, _ := s.live.Get(d.ID + "\x00" + placeKey(at))
	return bytes
}

// generation returns the number of the first dump that covers an object.
func (s *Source) generation(at destination.Place) int {
	first := len(s.dumps)
	if rank, ok := s.coveredBy.Get(placeKey(at)); ok {
		first, _ = s.findDump(&Summary{Seq: spill.Number(rank, 0), ID: rank[8:]})
	}
	for i := 1; i < first; i++ {
		d, before := s.dumps[i], s.dumps[i-1]
		if d.covers != nil || d.isBrief || before.Seq == d.Seq {
			continue
		}
		// A dump of release 0.2 may refer to an object whose copies were being recorded
		// while it ran. That is over if the dump before has found the same copies.
		if bytes := s.liveIn(d, at); bytes != "" && bytes == s.liveIn(before, at) {
			return i
		}
	}
	if first == len(s.dumps) {
		return uncovered
	}
	return first
}

// objectsOf returns the objects of the generations from first to last. It leaves out tree objects,
// whose indexes are empty.
func (s *Source) objectsOf(first, last int) places {
	return env.Filter(s.allObjects, func(at destination.Place) bool {
		g := s.generation(at)
		return first <= g && g <= last && !copier.HasEmptyIndex(at.Object)
	})
}

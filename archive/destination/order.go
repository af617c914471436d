// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// SortForRecall sorts objects by their age, and those of a store with an order of its own by that
// order. A store that fails to tell it only makes the recall slower. The result has a hash of the
// medium of each object whose position names one.
func (set *Set) SortForRecall(ctx context.Context, places []Place) map[Place]uint64 {
	media := make(map[Place]uint64)
	slices.SortFunc(places, func(x, y Place) int { return cmp.Compare(x.Object, y.Object) })
	slots := make(map[string][]int) // keyed by destination
	for i, at := range places {
		slots[at.Destination] = append(slots[at.Destination], i)
	}
	for name, own := range slots {
		if IsDirectory(set.Get(name).Address) {
			continue
		}
		keys := make([]string, len(own))
		for i, slot := range own {
			keys[i] = ObjectKey(places[slot].Object)
		}
		positions := set.positions(ctx, name, keys)
		if len(positions) == 0 {
			continue
		}
		slices.SortStableFunc(keys, func(x, y string) int { return cmp.Compare(positions[x], positions[y]) })
		for i, slot := range own {
			places[slot].Object = ObjectID(keys[i])
			if medium, _, ok := strings.Cut(positions[keys[i]], ":"); ok {
				media[places[slot]] = xxhash.Sum64String(medium)
			}
		}
	}
	return media
}

func (set *Set) positions(ctx context.Context, name string, keys []string) map[string]string {
	s, err := set.Hasty().Store(ctx, name)
	if err != nil {
		return nil
	}
	s.isHasty = false // the destination has answered, and may need long to find many objects
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	positions, err := s.raw.Positions(dog.ctx, ObjectsPrefix, keys)
	if err != nil {
		set.env.Log.Warn("cannot get the order of a destination, so the recall may be slow", "destination", name,
			"err", err)
	}
	return positions
}

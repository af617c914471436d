// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// This file finds in the dumps and objects what a lost marker, owner or summary has said.

// findLostOwner corrects the last owner if its record is missing or damaged.
func (l *lineage) findLostOwner(ctx context.Context) error {
	if l.hasGap && !l.isLost { // a volume without a record may be an earlier owner
		return nil
	}
	dump, err := lastDump(ctx, l.store)
	if err != nil {
		return err
	}
	if !l.isLost && (dump.Generation == 0 || slices.Contains(l.earlier, dump.Generation)) {
		return nil
	}
	if dump.Generation == 0 || !l.isLost {
		// A take-over that was interrupted leaves a dump too, but only an owner writes objects.
		older, err := l.coveredObjects(ctx)
		if err != nil {
			return err
		}
		var writer container.Sum
		err = searchObjects(ctx, l.store, older, func(_ string, fsid uint64, _ *container.Entry) bool {
			writer = container.Sum(fsid)
			return dump.Generation == 0 || writer == dump.Generation
		})
		if err != nil || writer == 0 || dump.Generation != 0 && writer != dump.Generation {
			return err
		}
		dump.Generation = writer
	}
	l.isLost = true
	l.last.Generation = dump.Generation
	l.earlier = append(l.earlier, dump.Generation)
	return nil
}

// coveredObjects returns the objects that are older than the last dump of the last recorded owner.
// A later owner may have written any other one, whatever time its ID shows.
func (l *lineage) coveredObjects(ctx context.Context) (map[string]bool, error) {
	h, err := ListHistory(ctx, l.store)
	dumps := h.Volumes[uint64(l.last.Generation)]
	if len(dumps) == 0 {
		return nil, err
	}
	last, covered := dumps[len(dumps)-1], make(map[string]bool)
	if err := last.EachCovered(ctx, l.store, l.name, func(id string) { covered[id] = true }); err != nil {
		return nil, env.Ignore(err, container.ErrDamaged, unix.ENOENT)
	}
	return covered, nil
}

// lastDump returns the last summary of any generation that can be read, or an empty one.
func lastDump(ctx context.Context, s destination.Store) (*Summary, error) {
	ids, err := s.Dumps(ctx)
	var heads []*Summary
	for _, dumps := range byGeneration(ids) {
		for _, d := range slices.Backward(dumps) {
			if sum, err := ReadHead(ctx, s, d.ID); err == nil {
				heads = append(heads, sum)
				break
			} else if !env.Is(err, container.ErrDamaged, unix.ENOENT) {
				return nil, err
			}
		}
	}
	last := new(Summary)
	for _, sum := range heads {
		follows := func(other *Summary) bool { return slices.Contains(other.Follows, sum.ID) }
		if sum.ID > last.ID && !slices.ContainsFunc(heads, follows) {
			last = sum
		}
	}
	return last, err
}

// byGeneration returns the dumps of each generation as far as their IDs describe them, the oldest
// first. Those of releases up to 0.4 are all in generation 0, by the time of day.
func byGeneration(ids []string) map[container.Sum][]*Summary {
	all := make(map[container.Sum][]*Summary)
	for _, id := range ids {
		if sum := cmp.Or(summaryInID(id), &Summary{ID: id}); !env.TimeOf(id).IsZero() {
			all[sum.Generation] = append(all[sum.Generation], sum)
		}
	}
	for _, dumps := range all {
		slices.SortFunc(dumps, OldestFirst)
	}
	return all
}

// Follow notes in a new summary that the dumps with these IDs exist already.
func (s *Summary) Follow(ids []string) {
	for generation, dumps := range byGeneration(ids) {
		for _, d := range dumps {
			if generation != s.Generation && d.ID > s.ID {
				s.Follows = append(s.Follows, d.ID)
			}
		}
	}
	slices.Sort(s.Follows)
	s.Follows = slices.Compact(s.Follows)
}

// searchObjects calls found for entries until it returns true, from the last object on.
func searchObjects(
	ctx context.Context, s destination.Store, skipped map[string]bool,
	found func(object string, fsid uint64, e *container.Entry) bool,
) error {
	list, err := s.List(ctx, destination.ObjectsPrefix)
	for _, o := range slices.Backward(list) {
		id := destination.ObjectID(o.Key)
		if destination.ObjectKey(id) != o.Key || copier.HasEmptyIndex(id) || skipped[id] {
			continue
		}
		err := s.ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			if found(id, fsid, unalias(e)) {
				return fs.SkipAll
			}
			return nil
		})
		if env.Ignore(err, container.ErrDamaged, unix.ENOENT) != nil {
			return env.Ignore(err, fs.SkipAll)
		}
	}
	return err
}

// LostMarker returns the names that the marker of a store had. Destinations of releases up to 0.3
// have that of the archive nowhere else. Both are empty if the store shows no sign of an archive.
func LostMarker(ctx context.Context, s destination.Store) (destination.Marker, error) {
	l := lineage{store: s}
	err := l.read(ctx)
	m := l.last.Marker
	if err != nil || m.Archive != "" {
		return m, err
	}
	dump, err := lastDump(ctx, s)
	if err != nil {
		return m, err
	}
	m.Archive = dump.Archive
	err = searchObjects(ctx, s, nil, func(object string, _ uint64, e *container.Entry) bool {
		for _, c := range e.Copies {
			if c.Object == object {
				m.Destination = c.Destination
			}
		}
		return m.Destination != ""
	})
	return m, err
}

// addLostSummaries adds the dumps of a store that are newer than all known ones, and have lost
// their summaries. A guide repeats the summary, without the policy and the lists of objects.
func (t *Tree) addLostSummaries(ctx context.Context, name string) {
	store := t.stores[name]
	list, _ := store.List(ctx, destination.GuidesPrefix) // no restore depends on guides
	for _, o := range list {
		id := strings.TrimPrefix(o.Key, destination.GuidesPrefix)
		if slices.ContainsFunc(t.dumps, func(d *dump) bool { return d.ID == id }) {
			continue
		}
		if sum := summaryInID(id); sum != nil && !t.hasDump(name, sum) {
			continue
		}
		g, err := t.openGuide(ctx, name, store, o)
		if err != nil || !t.hasDump(name, g.Summary) {
			continue
		}
		i, _ := t.findDump(g.Summary)
		if i < len(t.dumps) {
			continue
		}
		// The dump may have been written since the summaries were listed.
		if _, err := ReadSummary(ctx, store, id); !env.Is(err, container.ErrDamaged, unix.ENOENT) {
			continue
		}
		t.env.Log.Warn("the summary of a dump is missing or damaged, so the policy may be an older one: check it",
			"destination", name, "dump", id)
		t.HasLostSummary = true
		if i > 0 {
			g.Summary.Policy = t.dumps[i-1].Policy
		}
		g.Summary.isBrief = false // there are no lists to read
		t.dumps = append(t.dumps,
			&dump{Summary: g.Summary, from: []destination.Store{store}, skipped: make(map[format.Ino]bool)})
	}
}

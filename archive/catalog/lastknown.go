// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// known has the newest entry of each of a few inodes, with the copies of all its entries.
type known map[format.Ino]*container.Entry

func (m known) add(e *container.Entry) {
	old := m[e.Ino]
	if old != nil && NewestFirst(old, e) < 0 {
		e, old = old, e
	}
	m[e.Ino] = e
	if old != nil {
		addCopies(e, old)
	}
}

// LastKnown returns the newest entries of some inodes, and the newest dump that can be read, or
// nil. exist are ascending, and known to exist. The inodes that mayExist accepts count only if no
// dump shows that they were deleted.
//
// It goes back one dump at a time until it has all inodes that exist, because the dumps since the
// damage lack them.
func (tl *Timeline) LastKnown(
	ctx context.Context, exist []format.Ino, mayExist func(format.Ino) bool,
) (list []*container.Entry, newest *Summary, _ error) {
	found, later := make(known), []*dump(nil)
	isWanted := func(e *container.Entry) bool {
		if _, ok := slices.BinarySearch(exist, e.Ino); ok || found[e.Ino] != nil {
			return true
		}
		return mayExist(e.Ino) && !slices.ContainsFunc(later, func(d *dump) bool { return !d.mayLack(e.Ino) })
	}
	last := uncovered // the first round also takes the objects that no dump covers
	for i := len(tl.dumps) - 1; ctx.Err() == nil; i-- {
		objects := tl.objectsOf(ctx, i+1, last)
		last = i
		if i < 0 {
			objects = tl.withoutOldCold(ctx, objects)
		}
		tl.readIndexes(ctx, objects, func(e *container.Entry) {
			if isWanted(e) {
				found.add(e)
			}
		})
		if i < 0 {
			break
		}
		d := tl.dumps[i]
		entries, ok := tl.entriesIn(ctx, d, isWanted)
		if !ok {
			continue
		}
		for _, e := range entries {
			found.add(e)
		}
		later = append(later, d)
		if newest == nil {
			newest = d.Summary
		}
		if !d.isPartial() && !slices.ContainsFunc(exist, func(ino format.Ino) bool { return found[ino] == nil }) {
			break
		}
	}
	for _, ino := range slices.Sorted(maps.Keys(found)) {
		list = append(list, found[ino])
	}
	return list, newest, cmp.Or(ctx.Err(), tl.Err())
}

// entriesIn returns the entries of a dump that keep accepts, from the first store that has it
// whole.
func (tl *Timeline) entriesIn(
	ctx context.Context, d *dump, keep func(*container.Entry) bool,
) (list []*container.Entry, ok bool) {
	for _, store := range d.from {
		list = nil
		err := readDump(ctx, store, d.Summary, nil, func(e *container.Entry, err error) error {
			if err != nil {
				d.skipped[e.Ino] = true
			} else if keep(e) {
				list = append(list, withMtimes(e))
			}
			return nil
		})
		if err == nil {
			return list, true
		}
		if env.Ignore(err, container.ErrDamaged) != nil && ctx.Err() == nil {
			tl.env.Fail(tl.report, "cannot read a dump", d.ID, err)
		} else if ctx.Err() == nil {
			tl.noteDamage(d.ID, err)
		}
	}
	return nil, false
}

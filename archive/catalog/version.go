// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/source"
)

// ErrNotArchived says that a file cannot be restored.
var ErrNotArchived = fmt.Errorf("these destinations have no copy of its data: %w", unix.ENODATA)

// withMtimes gives the copies of the present version the mtime that records of release 0.2
// lack.
func withMtimes(e *container.Entry) *container.Entry {
	for i := range e.Copies {
		if c := &e.Copies[i]; c.Version == e.Version && c.Mtime == (container.Time{}) {
			c.Mtime = e.Mtime
		}
	}
	return e
}

// bestCopy returns a copy of the newest version that the stores or a source have, or nil.
func (tl *Timeline) bestCopy(e *container.Entry) (best *container.Copy) {
	for i := range e.Copies {
		c := &e.Copies[i]
		isBetter := best == nil || inode.CompareCopies(e, c, best) > 0
		if isBetter && !inode.Dissents(e, c) && (source.Is(c.Destination) || tl.Has(c)) {
			best = c
		}
	}
	return best
}

// hasOtherBytes reports whether two copies of one version may differ because one is mixed.
func hasOtherBytes(x, y *container.Copy) bool {
	return (x.IsMixed || y.IsMixed) && (x.Sum != y.Sum || x.IsSparse() != y.IsSparse())
}

// LastExact returns the file with its newest exact contents, or nil if the stores have none.
func (tl *Timeline) LastExact(ctx context.Context, e *container.Entry) (*container.Entry, error) {
	exact := *e
	exact.Copies = slices.DeleteFunc(slices.Clone(e.Copies), func(c container.Copy) bool { return c.IsMixed })
	if _, err := tl.ChooseVersion(ctx, &exact); err != nil {
		return nil, env.Ignore(err, ErrNotArchived)
	}
	return &exact, nil
}

// IsMixed reports whether [Timeline.ChooseVersion] gives a file the contents of a mixed copy.
func (tl *Timeline) IsMixed(e *container.Entry) bool {
	if !e.HasData() || !slices.ContainsFunc(e.Copies, func(c container.Copy) bool { return c.IsMixed }) {
		return false
	}
	best := tl.bestCopy(e)
	return best != nil && best.IsMixed
}

// CanRestore reports whether the stores have some version of an inode's data, or it needs none.
func (tl *Timeline) CanRestore(e *container.Entry) bool { return !e.HasData() || tl.bestCopy(e) != nil }

// ChooseVersion makes e the newest version that the stores have, and reports whether that is older
// than the last known one. Copies in other destinations stay, since these may come back.
func (tl *Timeline) ChooseVersion(ctx context.Context, e *container.Entry) (isOlder bool, _ error) {
	if !e.HasData() {
		e.Copies = nil
		return false, nil
	}
	best := tl.bestCopy(e)
	if best == nil {
		return false, cmp.Or(tl.failure, tl.Space.Err(), ErrNotArchived)
	}
	if isOlder = best.Version < e.Version; best.Version != e.Version {
		e.Version, e.Size, e.Mtime = best.Version, best.Size, tl.mtimeOf(ctx, e, best)
	}
	// Old entries have the origin of a file whose source may be gone for long.
	isOrigin := func(c container.Copy) bool { return source.Is(c.Destination) }
	isArchived := slices.ContainsFunc(e.Copies, isOrigin) && slices.ContainsFunc(e.Copies, func(c container.Copy) bool {
		return c.Version == e.Version && inode.TrustIn(e, &c) == inode.Verified && tl.Has(&c)
	})
	// A copy may dissent from one that is gone, so all are judged before any is dropped.
	e.Copies = slices.DeleteFunc(slices.Clone(e.Copies), func(c container.Copy) bool {
		_, isListed := tl.stores[c.Destination]
		return c.Version != e.Version || isListed && !tl.Has(&c) || inode.Dissents(e, &c) ||
			isArchived && isOrigin(c) || hasOtherBytes(&c, best)
	})
	for i := range e.Copies { // the same bytes as those of an exact copy are exact
		e.Copies[i].IsMixed = best.IsMixed
	}
	withMtimes(e)
	return isOlder, cmp.Or(tl.failure, tl.Space.Err()) // after such a failure, objects seem to be gone
}

// mtimeCache has the mtimes of the files of some objects, by the offsets of their data.
type mtimeCache struct {
	of    map[destination.Place]map[int64]container.Time
	files int
}

const maxCachedMtimes = 1 << 20

// mtimeOf returns the mtime that a file had with the version of a copy.
func (tl *Timeline) mtimeOf(ctx context.Context, e *container.Entry, c *container.Copy) container.Time {
	for _, o := range e.Copies {
		if o.Version == c.Version && (o.Mtime != (container.Time{}) || source.Is(o.Destination)) {
			return o.Mtime
		}
	}
	at := destination.PlaceOf(c)
	if tl.mtimes.of == nil || tl.mtimes.files > maxCachedMtimes {
		tl.mtimes = mtimeCache{of: make(map[destination.Place]map[int64]container.Time)}
	}
	if tl.mtimes.of[at] == nil {
		// The object may be of an earlier volume, with other inode numbers, so offsets are the
		// keys.
		times := make(map[int64]container.Time)
		err := tl.stores[at.Destination].ReadIndex(ctx, tl.info(at), func(_ uint64, e *container.Entry) error {
			if n := len(e.Copies) - 1; n >= 0 && destination.PlaceOf(&e.Copies[n]) == at {
				times[e.Copies[n].Offset] = e.Mtime
			}
			return nil
		})
		if err != nil {
			tl.env.Log.Warn("cannot read the index of an object: its older contents get an estimated mtime",
				"destination", at.Destination, "object", at.Object, "err", err)
		}
		tl.mtimes.of[at], tl.mtimes.files = times, tl.mtimes.files+len(times)
	}
	if t, ok := tl.mtimes.of[at][c.Offset]; ok {
		return t
	}
	// With the mtime of the last change, rsync would take the older contents for the newer ones.
	return container.Time{min(e.Crtime[0], e.Mtime[0]-1), 0}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/base/text"
)

// lineage is the volumes that have owned a destination.
type lineage struct {
	name    string
	hasGap  bool // some record is missing or damaged
	isLost  bool // the record of the last owner is missing or damaged
	store   destination.Store
	last    destination.Owner
	nr      int
	earlier []container.Sum
}

// LastOwner returns the volume that has owned the destinations last. They differ if a restore has
// taken over only some of them.
func LastOwner(
	ctx context.Context, e *env.Env, stores map[string]destination.Store,
) (none destination.Owner, _ error) {
	var all, guessed []*lineage
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		l := &lineage{name: name, store: stores[name]}
		if err := l.read(ctx); err != nil {
			return none, err
		}
		if err := l.findLostOwner(ctx); err != nil {
			return none, err
		}
		switch {
		case l.last.Generation == 0:
		case l.isLost:
			e.Log.Warn("the last record in "+destination.OwnersPrefix+" is missing or damaged: using the volume that "+
				"has written last; check the destination", "destination", name)
			guessed = append(guessed, l)
		default:
			all = append(all, l)
		}
	}
	all = append(all, guessed...) // they may lack a policy
	if all == nil {
		return none, fmt.Errorf("no destination has a record in %s, a dump or an index: name another one, "+
			"or unpack the objects with tar: %w", destination.OwnersPrefix, unix.ENOENT)
	}
	if haveOneOwner(all) {
		return all[0].last, nil
	}
	replaced := make(map[container.Sum]bool)
	for _, x := range all {
		for _, y := range all {
			ok, err := x.follows(ctx, y)
			if err != nil {
				return none, err
			}
			replaced[y.last.Generation] = replaced[y.last.Generation] || ok
		}
	}
	left := slices.DeleteFunc(slices.Clone(all), func(l *lineage) bool { return replaced[l.last.Generation] })
	if !haveOneOwner(left) {
		reason := ""
		for _, l := range all {
			reason += fmt.Sprintf(", %v to %016x", l.store, uint64(l.last.Generation))
		}
		return none, fmt.Errorf("the destinations belong to volumes of which none has replaced the others%s: "+
			"name only those of one volume: %w", reason, text.Explained(unix.EINVAL))
	}
	return left[0].last, nil
}

func haveOneOwner(list []*lineage) bool {
	differs := func(l *lineage) bool { return l.last.Generation != list[0].last.Generation }
	return len(list) > 0 && !slices.ContainsFunc(list, differs)
}

// VolumeAt returns the volume whose state at a time a restore should make: the last owner, unless
// only a volume before it has a dump from then.
func VolumeAt(ctx context.Context, stores map[string]destination.Store, owner uint64, t time.Time) (uint64, error) {
	var last *Summary
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		h, err := ListHistory(ctx, stores[name])
		if err != nil {
			return 0, err
		}
		for generation, dumps := range h.Volumes {
			switch sum, err := lastFinished(ctx, stores[name], dumps, t); {
			case err != nil:
				return 0, err
			case sum == nil:
			case generation == owner:
				return owner, nil
			case last == nil || sum.Start.After(last.Start):
				last = sum
			}
		}
	}
	if last == nil {
		return owner, nil
	}
	return uint64(last.Generation), nil
}

// lastFinished returns the newest of some listed dumps that had finished at a time, or nil.
func lastFinished(ctx context.Context, s destination.Store, dumps []*Summary, t time.Time) (_ *Summary, err error) {
	for _, sum := range slices.Backward(dumps) {
		if sum.isNamedOnly && !sum.Start.After(t) {
			if sum, err = ReadHead(ctx, s, sum.ID); env.Ignore(err, container.ErrDamaged, unix.ENOENT) != nil {
				return nil, err
			}
		}
		if sum != nil && !sum.finished().After(t) {
			return sum, nil
		}
	}
	return nil, nil
}

// read makes the last record that is whole the last owner.
func (l *lineage) read(ctx context.Context) error {
	numbers, err := l.store.Owners(ctx)
	l.isLost = true
	repeats := 0 // records of a new key, not of a new owner
	for _, nr := range numbers {
		o, err := l.store.ReadOwner(ctx, nr)
		l.isLost = err != nil
		switch {
		case err == nil:
			if o.Generation == l.last.Generation {
				repeats++
			}
			l.last = o
			l.earlier = append(l.earlier, o.Generation)
		case nr == numbers[len(numbers)-1]:
			if !env.Is(err, container.ErrDamaged) {
				return err
			}
		case !env.Is(err, unix.EIO, objects.ErrCold): // only the last record is needed
			return err
		}
		l.nr = nr - repeats
		l.hasGap = len(l.earlier) < nr
	}
	return err
}

// follows reports whether the last owner of l has come after that of other.
func (l *lineage) follows(ctx context.Context, other *lineage) (bool, error) {
	took, gave := slices.Contains(l.earlier, other.last.Generation), slices.Contains(other.earlier, l.last.Generation)
	switch {
	case l.last.Generation == other.last.Generation:
		return false, nil
	case took && gave: // a volume has taken its destination back
		return l.nr > other.nr, nil
	case took || gave:
		return took, nil
	case slices.ContainsFunc(l.earlier, func(fsid container.Sum) bool { return slices.Contains(other.earlier, fsid) }):
		return false, nil // both were restored from one volume
	}
	// The destination was added after a restore. Its volume has never written to the other one, so
	// it knows an object there only if it descends from that one's owner.
	h, err := ReadHistory(ctx, l.store)
	if err != nil {
		return false, err
	}
	space := spill.New(spill.Options{}).OrMemory()
	defer space.Close()
	list, err := other.store.Objects(ctx, space)
	if err != nil {
		return false, err
	}
	for _, sum := range h.Volumes[uint64(l.last.Generation)] {
		knows := false
		err := sum.EachLive(ctx, l.store, other.name, func(id string) { knows = knows || list.Has(id) })
		if knows || err != nil {
			return knows, err
		}
	}
	return false, space.Err()
}

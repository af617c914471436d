// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// Each key of a bucket has two dates. An intruder can forge that of the archive, and a copy of the
// bucket changes that of the server. Nothing in a bucket tells the two cases apart, so this file
// finds the state of a time by both, unless the address or the administrator has chosen.

// ErrDispute says that the administrator must choose the dates.
var ErrDispute = errors.New("use --dates=archive if the bucket is a copy or the upload took that long, " +
	"or --dates=server after an intrusion")

// maxExcluded is how many keys of a destination the log names.
const maxExcluded = 1000

// exclusion is the dumps and objects that a time has by the archive's dates, and not by the
// server's.
type exclusion struct {
	mu      sync.Mutex
	stored  map[string]time.Time // the server's date of each key; guarded by mu
	hasMore bool                 // guarded by mu
}

func (x *exclusion) add(o objects.Info) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.stored) < maxExcluded {
		x.stored[o.Key] = o.Modified
	} else if _, ok := x.stored[o.Key]; !ok {
		x.hasMore = true
	}
}

// list returns what the listings have shown so far, by key.
func (x *exclusion) list() (list []objects.Info, hasMore bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(x.stored)) {
		list = append(list, objects.Info{Key: key, Modified: x.stored[key]})
	}
	return list, x.hasMore
}

// isDecided reports whether one kind of dates alone counts in a store.
func (p *AsOf) isDecided(s destination.Store) bool {
	return p.Env.Dates != env.UsualDates || s.HasFixedDates()
}

func (p *AsOf) isDisputed() bool { return p.Dispute() != nil }

// Dispute returns the error for a state that differs from its rival. It is nil if no key could make
// such a difference.
func (p *AsOf) Dispute() error {
	for _, name := range slices.Sorted(maps.Keys(p.excluded)) {
		list, _ := p.excluded[name].list()
		if s := p.Whole[name]; len(list) > 0 && !p.isDecided(s) {
			return fmt.Errorf("the dates of the archive and of the server give different files for %s, "+
				"since %v has stored %s only at %s: %w",
				catalog.FormatTime(p.At), s, list[0].Key, catalog.FormatTime(list[0].Modified), ErrDispute)
		}
	}
	return nil
}

// logExcluded names what is left out where the server's dates decide.
func (p *AsOf) logExcluded() {
	for name, x := range p.excluded {
		list, hasMore := x.list()
		if len(list) == 0 || !p.isDecided(p.Whole[name]) {
			continue
		}
		for _, o := range list {
			p.Env.Log.Info("excluded by the server's date", "destination", name, "key", o.Key, "stored", o.Modified)
		}
		count := fmt.Sprint(len(list))
		if hasMore {
			count = "more than " + count
		}
		p.Env.Log.Warn("dumps or objects with an earlier date were stored after that time, so their changes are "+
			"left out: if the bucket is a copy and you trust it, use --dates=archive",
			"at", catalog.FormatTime(p.At), "destination", name, "keys", count)
	}
}

// State is the tree of a volume at a time.
type State struct {
	*catalog.Tree
	Generation uint64
	// Rival is the tree by the archive's dates, if that may differ. What the two do not agree on
	// must fail with [AsOf.Dispute].
	Rival *catalog.Tree
}

// Close closes both trees.
func (s *State) Close() {
	for _, t := range []*catalog.Tree{s.Tree, s.Rival} {
		if t != nil {
			t.Close()
		}
	}
}

// opener makes a tree from the stores of its argument.
type opener func(_ *AsOf, generation uint64) (*catalog.Tree, error)

// Browse returns the state for a mount, which compares each answer with that of the rival. The
// caller must close the state.
func (p *AsOf) Browse(ctx context.Context) (State, error) {
	return p.findBoth(ctx, func(p *AsOf, generation uint64) (*catalog.Tree, error) {
		return catalog.Open(ctx, p.Env, p.Stores, generation, p.At)
	})
}

// Load returns the tree for a restore, and its generation. The caller must close the tree.
func (p *AsOf) Load(ctx context.Context) (*catalog.Tree, uint64, error) {
	s, err := p.findBoth(ctx, func(p *AsOf, generation uint64) (*catalog.Tree, error) {
		return catalog.Load(ctx, p.Env, p.Stores, generation, catalog.Scope{At: p.At}, p.Report)
	})
	if err != nil || s.Rival == nil {
		return s.Tree, s.Generation, err
	}
	if err := p.compare(ctx, s); err != nil {
		s.Close()
		return nil, 0, err
	}
	s.Rival.Close()
	return s.Tree, s.Generation, nil
}

func (p *AsOf) compare(ctx context.Context, s State) error {
	own, err := s.Digest(ctx)
	if err != nil {
		return err
	}
	other, err := s.Rival.Digest(ctx)
	mayHideDifference := s.Rival.HasUnreadableDump() && !s.HasUnreadableDump()
	isSame := own == other && !mayHideDifference
	if err != nil || isSame {
		return err
	}
	return p.Dispute()
}

// findBoth needs no listing of its own: that of the first tree shows whether it has a rival.
func (p *AsOf) findBoth(ctx context.Context, open opener) (State, error) {
	s, err := p.find(ctx, open)
	p.logExcluded()
	if env.Ignore(err, unix.ERANGE) != nil || !p.isDisputed() {
		return s, err
	}
	rival, err := p.findRival(ctx, open)
	s.Rival = rival.Tree
	switch {
	case env.Ignore(err, unix.ERANGE) != nil:
		err = fmt.Errorf("read that time by the archive's dates, which --dates=server would skip: %w", err)
	case rival.Generation != s.Generation: // it is 0 for dates that do not reach back so far
		err = p.Dispute()
	}
	if err != nil {
		s.Close()
		return State{}, err
	}
	return s, nil
}

// findRival counts its failures in the same report, since what it cannot read may be a difference.
func (p *AsOf) findRival(ctx context.Context, open opener) (State, error) {
	rival := *p
	rival.Destinations = &Destinations{Stores: make(map[string]destination.Store)}
	err := rival.hide(ctx, func(s destination.Store) env.Dates {
		if p.isDecided(s) {
			return p.Env.Dates
		}
		return env.ArchiveDates
	})
	if err != nil {
		return State{}, err
	}
	return rival.find(ctx, open)
}

func (p *AsOf) find(ctx context.Context, open opener) (_ State, err error) {
	generation := uint64(p.Owner.Generation)
	if !p.At.IsZero() {
		if generation, err = catalog.VolumeAt(ctx, p.Stores, generation, p.At); err != nil {
			return State{}, err
		}
	}
	t, err := open(p, generation)
	if err != nil {
		return State{}, err
	}
	if err := p.checkReach(ctx, t); err != nil {
		t.Close()
		return State{}, err
	}
	t.WarnOfMissing()
	return State{Tree: t, Generation: generation}, nil
}

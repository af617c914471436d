// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/base/spill"
)

// reviewHistory warns if a destination that p lacks is the only one with some deleted files or
// earlier versions. Agents copy only present files to a new destination.
func (a *Archive) reviewHistory(ctx context.Context, p *policy.Policy, name string) []policy.Finding {
	const advice = `keep it in the policy, and see "Retire a destination" in destinations.md of the manual`
	warn := func(format string, args ...any) []policy.Finding {
		return []policy.Finding{{Warning: true, Text: fmt.Sprintf(format, args...)}}
	}
	address, isInUse, err := a.Dir.LastAddress(name)
	var old destination.Store
	if err == nil {
		if old, err = a.openFormer(ctx, name, address); err != nil && !isInUse {
			return nil // it was removed earlier, and is switched off
		}
	}
	var n int
	var example string
	if err == nil {
		n, example, err = a.countOnlyIn(ctx, p, name, old)
	}
	switch {
	case err != nil:
		return warn("destination %s may be the only one with some deleted files or earlier versions: %s; "+
			"the search has failed: %v", name, advice, err)
	case n > 0:
		return warn("only destination %s has %d of the deleted files and earlier versions, such as %q, so undelete "+
			"needs it: %s", name, n, example, advice)
	}
	return nil
}

func (a *Archive) openFormer(ctx context.Context, name, address string) (destination.Store, error) {
	if address == "" {
		return destination.Store{}, errors.New("its address is unknown")
	}
	s, m, err := a.Destinations.Hasty().WithoutFetches().Open(ctx, address)
	if err != nil {
		return s, err
	}
	return s, s.CheckMarker(m, destination.Marker{Archive: a.Dir.ID, Destination: name})
}

// countOnlyIn counts the contents that an undelete finds in a store, but in no destination of p.
// Contents go by their checksums, so those count as saved that an undelete has given to a new file.
func (a *Archive) countOnlyIn(
	ctx context.Context, p *policy.Policy, name string, old destination.Store,
) (n int, example string, _ error) {
	s := &historySearch{env: a.Env, leaving: name, stores: map[string]destination.Store{name: old}}
	own, err := catalog.OwnBranch(a.Dir, a.Destinations)
	abandoned, noteErr := catalog.Abandonments(a.Dir, name)
	if err := cmp.Or(err, noteErr); err != nil {
		return 0, "", err
	}
	for _, other := range p.Names() {
		s.stores[other], err = a.Destinations.Hasty().WithoutFetches().Store(ctx, other)
		if err != nil {
			return 0, "", err
		}
	}
	space := spill.New(a.Env.Spill)
	defer space.Close()
	s.there = space.NewMap()
	s.elsewhere = space.NewMap()
	err = s.read(ctx, own)
	for _, b := range abandoned {
		err = env.First(err, s.read(ctx, own.Beside(b)))
	}
	for contents, path := range s.there.Scan("") {
		if !s.elsewhere.Has(contents) {
			n++
			example = path
		}
	}
	if s.failures.Failed > 0 {
		err = errors.New(s.failures.Error)
	}
	return n, example, cmp.Or(err, space.Err())
}

// historySearch collects the contents of which destinations have good copies.
type historySearch struct {
	env      *env.Env
	leaving  string
	stores   map[string]destination.Store
	failures env.Report

	there, elsewhere *spill.Map // keyed by size and checksum; there has a path
}

func (s *historySearch) read(ctx context.Context, branch catalog.Branch) error {
	timeline := catalog.NewSearch(s.env, branch, &s.failures)
	defer timeline.Close()
	for name, store := range s.stores {
		if err := timeline.AddGuided(ctx, name, store); err != nil {
			return err
		}
	}
	timeline.DropGuides()
	note := func(e *container.Entry) bool {
		for _, c := range e.Copies {
			switch contents := spill.Key(uint64(c.Size), uint64(c.Sum)); {
			case !timeline.Has(&c) || inode.TrustIn(e, &c) == inode.Bad:
			case c.Destination == s.leaving:
				s.there.Put(contents, e.Path())
			default:
				s.elsewhere.Put(contents, "")
			}
		}
		return false
	}
	return timeline.Search(ctx, func() error {
		timeline.Files(ctx, catalog.NewSelection(), note, nil)
		return timeline.Err()
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/restore"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/internal/base/spill"
)

const (
	// Freshness is how long a session lasts at least. One that took long to open lasts longer.
	Freshness = time.Minute
	maxTrees  = 4
)

// session is the destinations as they were at one listing.
type session struct {
	env       *env.Env
	set       *destination.Set
	space     *spill.Space
	addresses []string // those that answer
	trees     []*tree  // the one that was used last comes last
	began     time.Time
	cost      time.Duration // the longest time that the opening of a tree has taken
}

type tree struct {
	*catalog.Tree
	at         time.Time
	generation uint64
}

func (s *session) isOld() bool { return time.Since(s.began) > max(Freshness, 100*s.cost) }

func (s *session) close() {
	for _, t := range s.trees {
		t.Close()
	}
	s.space.Close()
}

// isSlow reports whether a destination may rightly be silent for more than ten seconds.
func isSlow(address string) bool { return strings.HasPrefix(address, "exec:") }

// withStores returns surroundings without a volume, whose stores are those of a map.
func (l *Library) withStores(stores map[string]objects.Store) *env.Env {
	e := env.New(nil, l.env.Log, nil)
	e.Keys, e.Spill, e.Now, e.Rare = l.env.Keys, l.env.Spill, l.env.Now, l.env.Rare
	e.OpenStore = func(_ context.Context, address string) (objects.Store, error) { return stores[address], nil }
	return e
}

// newSession fails only if no destination answers, or if a key is missing.
func (l *Library) newSession() (*session, error) {
	forNames, forData := make(map[string]objects.Store), make(map[string]objects.Store)
	s := &session{env: l.withStores(forNames), space: spill.NewShared(l.env.Spill), began: time.Now()}
	if s.set = destination.NewSet(s.env, new(state.Dir)); !slices.ContainsFunc(l.o.Addresses, isSlow) {
		s.set = s.set.Hasty()
	}
	dir, p := new(state.Dir), &policy.Policy{Destinations: make(map[string]string)}
	var failures []error
	for _, address := range l.o.Addresses {
		var m destination.Marker
		raw, err := l.openStore(address)
		if err == nil {
			forNames[address] = &listedOnce{readOnly: raw, space: s.space}
			forData[address] = readingAhead{raw, &l.blocks}
			if _, m, err = s.set.Open(l.ctx, address); err == nil && m.Archive == "" {
				err = fmt.Errorf("%v: %w", raw, objects.ErrNoMarker)
			}
		}
		if errors.Is(err, sealed.ErrKey) {
			return nil, err
		}
		if err != nil {
			failures = append(failures, err)
			continue
		}
		dir.ID, p.Destinations[m.Destination], s.addresses = m.Archive, address, append(s.addresses, address)
	}
	if s.addresses == nil {
		return nil, fmt.Errorf("no destination can be read: %v", env.First(failures...))
	}
	for _, err := range failures {
		l.env.Rare.Warn(err.Error(), "a destination cannot be read, so what only it has is left out: check it",
			"err", err)
	}
	dir.UsePolicy(p)
	l.absent.Store(new(env.First(failures...)))
	l.data.Store(destination.NewSet(l.withStores(forData), dir))
	return s, nil
}

// openStore opens a store once, and keeps only its methods for reading.
func (l *Library) openStore(address string) (readOnly, error) {
	if s, ok := l.stores[address]; ok {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(l.ctx, 3*destination.ProbeTime)
	defer cancel()
	s, err := l.env.OpenStore(ctx, address)
	if err == nil {
		l.stores[address] = readOnly{s}
	}
	return l.stores[address], err
}

// openAsOf opens the destinations as a restore of a time does.
func (l *Library) openAsOf(s *session, at time.Time) (*restore.AsOf, error) {
	from := &restore.AsOf{At: at, Env: s.env, Report: new(env.Report)}
	if err := from.Open(l.ctx, s.set, "", s.addresses); err != nil {
		return nil, err
	}
	return from, l.o.Check(l.ctx, from.Stores, from.Addresses)
}

func (l *Library) treeAt(s *session, at time.Time) (*tree, error) {
	if i := slices.IndexFunc(s.trees, func(t *tree) bool { return t.at.Equal(at) }); i >= 0 {
		t := s.trees[i]
		s.trees = append(slices.Delete(s.trees, i, i+1), t)
		return t, nil
	}
	start := time.Now()
	from, err := l.openAsOf(s, at)
	if err != nil {
		return nil, err
	}
	t := &tree{at: at, generation: uint64(from.Owner.Generation)}
	if !at.IsZero() {
		if t.generation, err = catalog.VolumeAt(l.ctx, from.Stores, t.generation, at); err != nil {
			return nil, err
		}
	}
	if t.Tree, err = catalog.Open(l.ctx, s.env, from.Stores, t.generation, at); err != nil {
		return nil, err
	}
	if err := from.CheckReach(l.ctx, t.Tree); err != nil {
		t.Close()
		return nil, err
	}
	if len(s.trees) == maxTrees {
		s.trees[0].Close()
		s.trees = s.trees[1:]
	}
	s.trees, s.cost = append(s.trees, t), max(s.cost, time.Since(start))
	return t, nil
}

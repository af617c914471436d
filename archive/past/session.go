// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/restore"
	"scoutfs/archive/sealed"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
)

const (
	// Freshness is how long a session lasts at least. One that took long to open lasts longer.
	Freshness = time.Minute
	// settleTime is for how long after a time the destinations may still get objects of that time,
	// because uploads take a while and clocks differ.
	settleTime = time.Minute
	// maxSessions is how many new sessions a question may need beside a repack.
	maxSessions = 3
	// shortPatience is how long a question for names waits for one of several busy destinations.
	shortPatience = 30 * time.Second
)

// session is the destinations as they were at one listing.
type session struct {
	env       *env.Env
	set       *destination.Set
	space     *spill.Space
	addresses []string      // those that answer
	stores    []*listedOnce // in the same order
	began     time.Time     // by the clock of the timers
	listed    time.Time     // the same moment as a time of day
	cost      time.Duration // the longest time that the opening of a tree has taken
	users     int           // its trees, and the library while it is the newest session
}

func (s *session) isOld() bool { return time.Since(s.began) > max(Freshness, 100*s.cost) }

// suits reports whether the listings are new enough for a visit.
func (s *session) suits(v *visit) bool {
	hasComeSince := v.at.After(s.listed) && !v.at.After(s.env.Now())
	wasRecent := v.at.After(s.listed.Add(-settleTime))
	mayLackObjects := hasComeSince || wasRecent && s.began.Before(v.began)
	return !s.isOld() && !mayLackObjects
}

func (s *session) release() {
	s.users--
	if s.users == 0 {
		s.space.Close()
	}
}

func (l *Library) endSession() {
	if l.session != nil {
		l.session.release()
		l.session = nil
	}
}

// isAnswer reports whether the result of a question is no failure of a destination.
func isAnswer(err error) bool {
	return err == nil || env.Is(err, ErrNotFound, ErrStale, unix.ERANGE, restore.ErrDispute)
}

// inSession calls fn, and after a failure once more in a new session. That knows what a repack has
// deleted, and does without a destination that has gone. The caller has the turn.
func (l *Library) inSession(fn func(*session) error) (err error) {
	if l.session != nil && l.session.isOld() {
		l.endSession()
	}
	for made := 0; made < maxSessions; {
		if l.session == nil {
			if l.session, err = l.newSession(); err != nil {
				return err
			}
			made++
		}
		if err = fn(l.session); isAnswer(err) {
			return err
		}
		l.endSession()
		if made > 0 && !errors.Is(err, errGone) {
			break
		}
	}
	return err
}

// patienceWith returns how long a question for names waits for a busy destination.
func (l *Library) patienceWith(address string) time.Duration {
	switch {
	case len(l.o.Addresses) == 1:
		return objects.LongPatience
	case l.answered != nil && !slices.Contains(l.answered, address):
		return objects.NoPatience // the others have served since it last failed
	}
	return shortPatience
}

// isSlow reports whether a destination may rightly be silent for more than ten seconds.
func isSlow(address string) bool { return strings.HasPrefix(address, "exec:") }

// withStores returns surroundings without a volume, whose stores are those of a map.
func (l *Library) withStores(stores map[string]objects.Store) *env.Env {
	e := env.New(nil, l.env.Log)
	e.Keys, e.Spill, e.Now, e.Rare = l.env.Keys, l.env.Spill, l.env.Now, l.env.Rare
	e.Dates = l.env.Dates
	e.OpenStore = func(_ context.Context, address string, _ objects.Options) (objects.Store, error) {
		return stores[address], nil
	}
	return e
}

// newSession fails only if no destination answers, or if a key is missing.
func (l *Library) newSession() (*session, error) {
	forNames, forData := make(map[string]objects.Store), make(map[string]objects.Store)
	s := &session{
		env: l.withStores(forNames), space: spill.NewShared(l.env.Spill), began: time.Now(), listed: l.env.Now(),
		users: 1,
	}
	if s.set = destination.NewSet(s.env, new(state.Dir)); !slices.ContainsFunc(l.o.Addresses, isSlow) {
		s.set = s.set.Hasty()
	}
	dir, p := new(state.Dir), &policy.Policy{Destinations: make(map[string]string)}
	var failures []error
	for _, address := range l.o.Addresses {
		var m destination.Marker
		raw, err := l.openStore(address)
		listed := &listedOnce{readOnly: raw, space: s.space, patience: l.patienceWith(address)}
		if err == nil {
			forNames[address] = listed
			forData[address] = raw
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
		dir.ID = m.Archive
		p.Destinations[m.Destination] = address
		listed.patience = max(listed.patience, shortPatience)
		s.addresses = append(s.addresses, address)
		s.stores = append(s.stores, listed)
	}
	l.answered = s.addresses
	if s.addresses == nil {
		return nil, fmt.Errorf("no destination can be read: %v", cmp.Or(failures...))
	}
	for _, err := range failures {
		l.env.Rare.Warn(err.Error(), "a destination cannot be read, so what only it has is left out: check it",
			"err", err)
	}
	dir.UsePolicy(p)
	l.absent.Store(new(cmp.Or(failures...)))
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
	s, err := l.env.OpenStore(ctx, address, objects.Options{})
	if err == nil {
		l.stores[address] = readOnly{reading: s}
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

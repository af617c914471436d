// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package destination is the stores of an archive as this volume may use them: their markers and
// owners, time limits for their calls, their health, and the reading of copies.
package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/archive/sealed"
	"scoutfs/archive/state"
)

// Set is the destinations of the policy that is in force.
type Set struct {
	*shared
	manner
}

// manner is how one caller uses the stores.
type manner struct {
	isHasty    bool // see [Set.Hasty]
	leavesCold bool // see [Set.WithoutFetches]
	given      objects.Options
}

// options returns those of a call to a store.
func (m manner) options() objects.Options {
	if m.isHasty {
		m.given.Patience = cmp.Or(m.given.Patience, objects.NoPatience)
	}
	return m.given
}

// shared is what the sets of all manners have in common.
type shared struct {
	env     *env.Env
	dir     *state.Dir
	host    *pipeline.Host
	ring    atomic.Pointer[sealed.Ring] // all keys that this process has seen
	sources sync.Map                    // the open sources, keyed by address

	noting env.Lock // guards noted
	noted  Media    // what this process had seen when it last stored the note

	mu      sync.Mutex
	known   map[[2]string]*Destination       // keyed by name and address; guarded by mu
	unsaved map[countKey]uint64              // verifications that the volume lacks; guarded by mu
	streams map[streamsKey]*pipeline.Streams // guarded by mu
}

// NewSet returns the destinations of an archive.
func NewSet(e *env.Env, dir *state.Dir) *Set {
	return &Set{shared: &shared{
		env: e, dir: dir, known: make(map[[2]string]*Destination), unsaved: make(map[countKey]uint64),
		host: cmp.Or(e.Host, new(pipeline.Host)), streams: make(map[streamsKey]*pipeline.Streams),
		noting: env.NewLock(1),
	}}
}

// Hasty returns the same destinations for a caller that has another one to turn to. Calls to their
// stores fail after 10 s without progress, and wait for no busy server.
func (set Set) Hasty() *Set {
	set.isHasty = true
	return &set
}

// Patient returns the same destinations for a caller that waits for a busy server even if it is
// hasty.
func (set Set) Patient() *Set {
	set.given.Patience = objects.LongPatience
	return &set
}

// Fresh returns the same destinations for a verification, which must use nothing that a store has
// cached before.
func (set Set) Fresh() *Set {
	set.given.Epoch = sealed.NewEpoch()
	return &set
}

// WithoutFetches returns the same destinations for a caller that must not order cold objects, which
// may cost money. A read of such an object still fails with [objects.ErrCold], but the store or the
// source is not asked to fetch it.
func (set Set) WithoutFetches() *Set {
	set.leavesCold = true
	return &set
}

// MayFetch reports whether a read of a cold object asks its store to fetch that object.
func (set *Set) MayFetch() bool { return !set.leavesCold }

// Destination is what this process knows of a destination. A source has one too, for its health
// alone, since an origin names its source where a copy names its destination.
type Destination struct {
	Address string // empty if the policy does not have the destination
	// Reads and Writes are apart, since a full destination still serves recalls.
	Reads, Writes Health
	Audits        Health // a destination may serve its objects, and yet fail to list them

	audited      atomic.Pointer[time.Time] // when this process last found no stranger
	arrived      atomic.Pointer[time.Time] // when the last range was complete
	pendingReads pendingReads
	urgent       urgency
	store        Store    // zero until it was reached; guarded by shared.mu
	seen         sighting // zero until an inquiry has had an answer; guarded by shared.mu
}

// Get returns a destination by its name.
func (set *Set) Get(name string) *Destination {
	key := [2]string{name, set.dir.Policy().Destinations[name]}
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.known[key] == nil {
		failed := make(chan struct{}, 1)
		set.known[key] = &Destination{Address: key[1], Reads: Health{failed: failed}, Writes: Health{failed: failed}}
	}
	return set.known[key]
}

// IsDirectory reports whether the address of a destination is a path.
func (set *Set) IsDirectory(name string) bool { return strings.HasPrefix(set.Get(name).Address, "/") }

// StandsStill reports whether a destination is a bucket from which no range has arrived lately.
func (set *Set) StandsStill(name string) bool {
	arrived := set.Get(name).arrived.Load()
	return set.Traits(name).HasRanges && (arrived == nil || time.Since(*arrived) >= objects.HasteTime)
}

// Failing returns the last failure of each destination or source that fails.
func (set *Set) Failing() map[string]state.Failure {
	all := make(map[string]state.Failure)
	for _, name := range append(set.dir.Policy().Names(), set.Sources()...) {
		d := set.Get(name)
		if err := cmp.Or(d.Writes.Err(), d.Reads.Err(), d.Audits.Err()); err != nil {
			all[name] = FailureOf(err)
		}
	}
	return all
}

// ErrUnaudited is in the error of an inquiry that has no result.
var ErrUnaudited = errors.New("cannot compare it with the volume")

// FailureOf returns an error of a destination in the form in which workers publish it.
func FailureOf(err error) state.Failure {
	f := state.Failure{Text: fmt.Sprintf("%.1000s", err)}
	switch {
	case errors.Is(err, sealed.ErrKey):
		f.Kind = state.KeyFailure
	case errors.Is(err, ErrUnaudited):
		f.Kind = state.AuditFailure
	}
	return f
}

// Store returns the store of a destination for reading. Another disk at its address would make all
// copies look lost, so the marker must fit.
func (set *Set) Store(ctx context.Context, name string) (Store, error) {
	s, err := set.sharedStore(ctx, name)
	s.manner = set.manner
	return s, err
}

func (set *Set) sharedStore(ctx context.Context, name string) (Store, error) {
	d := set.Get(name)
	set.mu.Lock()
	s := d.store
	set.mu.Unlock()
	if s.raw != nil {
		return s, nil
	}
	if d.Address == "" {
		return s, fmt.Errorf("the policy has no destination %s: add it again", name)
	}
	opener := *set
	opener.given.ReadsMarker = true
	s, m, err := opener.Open(ctx, d.Address)
	if err == nil {
		err = s.CheckMarker(m, Marker{set.dir.ID, name})
	}
	if err == nil {
		err = s.CheckForm(set.dir.Policy(), name)
	}
	if env.Is(err, ErrStalled, sealed.ErrKey, objects.ErrBusy) {
		return s, err
	}
	if err != nil {
		return s, fmt.Errorf("destination %s: %v", name, err) // ENOENT would say that an object is lost
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if d.store.raw == nil { // all callers must share the limits
		d.store = set.limited(s, name)
	}
	return d.store, nil
}

// Checked is Store that reads the marker and the keys again: two disks of this archive may have
// changed places.
func (set *Set) Checked(ctx context.Context, name string) (Store, error) {
	s, err := set.marked(ctx, name)
	if err != nil {
		return s, err
	}
	return s, set.checkKeys(ctx, s)
}

func (set *Set) marked(ctx context.Context, name string) (Store, error) {
	s, err := set.Store(ctx, name)
	if err != nil {
		return s, err
	}
	m, form, err := s.readMarker(ctx)
	if err == nil {
		err = s.CheckMarker(m, Marker{set.dir.ID, name})
	}
	if err != nil {
		return s, err
	}
	if form != s.Form() {
		d := set.Get(name)
		set.mu.Lock()
		defer set.mu.Unlock()
		d.store = Store{}
		return s, fmt.Errorf("%v was %v, and its marker now says %v: check who has changed it", s, s.Form(), form)
	}
	return s, s.CheckForm(set.dir.Policy(), name)
}

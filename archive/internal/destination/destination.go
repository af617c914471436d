// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package destination is the stores of an archive as this volume may use them: their markers and
// owners, time limits for their calls, their health, and the reading of copies.
package destination

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/objects"
	"scoutfs/internal/explained"
)

// Marker is the contents of [objects.Marker].
type Marker struct {
	Archive     string `json:"archive"`
	Destination string `json:"destination"`
}

// Owner says which volume may write to a destination.
type Owner struct {
	Fsid   container.Sum `json:"fsid"`
	Since  time.Time     `json:"since"`
	Policy string        `json:"policy"` // for a restore without a dump
}

// Open returns the store at an address and its marker, which is zero if it has none.
func Open(ctx context.Context, e *env.Env, address string) (s Store, m Marker, err error) {
	dog := newWatchdog(ctx)
	defer dog.stop()
	if s.raw, err = e.OpenStore(dog.ctx, address); err == nil {
		m, err = s.Marker(ctx)
	}
	return s, m, err
}

// Marker returns the marker of a store, which is zero if it has none.
func (s Store) Marker(ctx context.Context) (m Marker, err error) {
	err = s.GetJSON(ctx, objects.Marker, &m)
	return m, env.Ignore(err, unix.ENOENT, objects.ErrNoMarker)
}

// CheckMarker fails unless a store that has a marker is the wanted one.
func (s Store) CheckMarker(has, want Marker) error {
	switch has {
	case want:
		return nil
	case Marker{}:
		return fmt.Errorf("%v: %w", s, objects.ErrNoMarker)
	}
	return fmt.Errorf("%v is destination %s of archive %s, not %s of %s: choose another place, or restore from it: %w",
		s, has.Destination, has.Archive, want.Destination, want.Archive, unix.EEXIST)
}

// Owner returns the last record of an owner, and its number.
func (s Store) Owner(ctx context.Context) (o Owner, nr int, _ error) {
	list, err := s.List(ctx, OwnersPrefix)
	if err == nil && len(list) > 0 {
		key := list[len(list)-1].Key
		nr, _ = strconv.Atoi(key[len(OwnersPrefix):])
		err = s.GetJSON(ctx, key, &o)
	}
	return o, nr, err
}

// Set is the destinations of the policy that is in force.
type Set struct {
	env *env.Env
	dir *state.Dir

	mu      sync.Mutex
	known   map[[2]string]*Destination // +checklocks:mu; by name and address
	unsaved map[countKey]uint64        // +checklocks:mu; verifications that the volume lacks
}

// NewSet returns the destinations of an archive.
func NewSet(e *env.Env, dir *state.Dir) *Set {
	return &Set{env: e, dir: dir, known: make(map[[2]string]*Destination), unsaved: make(map[countKey]uint64)}
}

// Destination is what this process knows of a destination.
type Destination struct {
	Address string // empty if the policy does not have the destination
	// Reads and Writes are apart, since a full destination still serves recalls.
	Reads, Writes Health

	store Store // +checklocks:Set.mu; zero until it was reached
}

// Get returns a destination by its name.
func (set *Set) Get(name string) *Destination {
	key := [2]string{name, set.dir.Policy().Destinations[name]}
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.known[key] == nil {
		set.known[key] = &Destination{Address: key[1]}
	}
	return set.known[key]
}

// Failing returns the last error of each destination that fails.
func (set *Set) Failing() map[string]string {
	errs := make(map[string]string)
	for name := range set.dir.Policy().Destinations {
		d := set.Get(name)
		if err := env.First(d.Writes.Err(), d.Reads.Err()); err != nil {
			errs[name] = fmt.Sprintf("%.1000s", err)
		}
	}
	return errs
}

// Store returns the store of a destination for reading. Another disk at its address would make all
// copies look lost, so the marker must fit.
func (set *Set) Store(ctx context.Context, name string) (Store, error) {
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
	s, m, err := Open(ctx, set.env, d.Address)
	if err == nil {
		err = s.CheckMarker(m, Marker{set.dir.ID, name})
	}
	if env.Is(err, ErrStalled) {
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

// Checked is Store that reads the marker again: two disks of this archive may have changed places.
func (set *Set) Checked(ctx context.Context, name string) (Store, error) {
	s, err := set.Store(ctx, name)
	if err != nil {
		return s, err
	}
	m, err := s.Marker(ctx)
	if err != nil {
		return s, err
	}
	return s, s.CheckMarker(m, Marker{set.dir.ID, name})
}

// Own is Checked for callers that write, delete, or rely on objects staying. EPERM if the
// destination belongs to another volume.
func (set *Set) Own(ctx context.Context, name string) (Store, error) {
	s, err := set.Checked(ctx, name)
	if err != nil {
		return s, err
	}
	if err := CheckOutside(set.env, s.String()); err != nil {
		return s, err
	}
	o, _, err := s.Owner(ctx)
	if v := set.env.Volume; err == nil && uint64(o.Fsid) != v.Fsid() {
		err = fmt.Errorf("%v belongs to volume %016x; if that is lost, run 'scoutfs archive init --take-over %s': %w",
			s, o.Fsid, v.Dir(), explained.As(unix.EPERM))
	}
	return s, err
}

// Claim marks a store as a destination that this volume owns. It takes one from another volume only
// with takeOver.
func (set *Set) Claim(ctx context.Context, name string, s Store, takeOver bool) error {
	if err := env.Ignore(s.PutJSON(ctx, objects.Marker, Marker{set.dir.ID, name}), unix.EEXIST); err != nil {
		return err
	}
	o, nr, err := s.Owner(ctx)
	if fsid := container.Sum(set.env.Volume.Fsid()); err == nil && o.Fsid != fsid && (nr == 0 || takeOver) {
		err = s.PutJSON(ctx, fmt.Sprintf("%s%06d", OwnersPrefix, nr+1),
			Owner{fsid, set.env.Now(), set.dir.Policy().Text})
	}
	if err == nil {
		_, err = set.Own(ctx, name)
	}
	return err
}

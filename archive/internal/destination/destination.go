// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package destination is the stores of an archive as this volume may use them: their markers and
// owners, time limits for their calls, their health, and the reading of copies.
package destination

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/pipeline"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/objects"
)

// Owner says which volume may write to a destination.
type Owner struct {
	Fsid   container.Sum `json:"fsid"` // the generation of the volume
	Since  time.Time     `json:"since"`
	Policy string        `json:"policy"` // the text of the policy, for a restore without a dump
	// Keys are the IDs of all keys that the objects may need. A new key adds a record of the same
	// volume.
	Keys []string `json:"keys,omitempty"`
	// Marker lets a restore replace a lost marker. Releases up to 0.3 do not write it.
	Marker Marker `json:"marker,omitzero"`
	// Volume is the fsid of the devices. Releases up to 0.4 do not write it.
	Volume container.Sum `json:"volume,omitempty"`
}

// IsVolume reports whether the owner is a generation of the volume with an fsid.
func (o Owner) IsVolume(fsid uint64) bool { return uint64(cmp.Or(o.Volume, o.Fsid)) == fsid }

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

func ownerKey(nr int) string { return fmt.Sprintf("%s%06d", OwnersPrefix, nr) }

// Owners returns the numbers of the records of owners, in order. Other programs may have left files
// beside them.
func (s Store) Owners(ctx context.Context) (numbers []int, _ error) {
	list, err := s.List(ctx, OwnersPrefix)
	for _, o := range list {
		if nr, _ := strconv.Atoi(o.Key[len(OwnersPrefix):]); nr > 0 && o.Key == ownerKey(nr) {
			numbers = append(numbers, nr)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// ReadOwner reads a record. The error matches [container.ErrDamaged] if that names no volume.
func (s Store) ReadOwner(ctx context.Context, nr int) (o Owner, _ error) {
	err := s.GetJSON(ctx, ownerKey(nr), &o)
	if env.Is(err, container.ErrDamaged) || err == nil && o.Fsid == 0 {
		return Owner{}, fmt.Errorf("%v: %s is damaged: run 'scoutfs archive init --take-over MOUNT' for the volume "+
			"that owns the destination: %w", s, ownerKey(nr), container.ErrDamaged)
	}
	return o, err
}

// Owner returns the last record of an owner, and its number.
func (s Store) Owner(ctx context.Context) (o Owner, nr int, _ error) {
	numbers, err := s.Owners(ctx)
	if len(numbers) > 0 {
		nr = numbers[len(numbers)-1]
		o, err = s.ReadOwner(ctx, nr)
	}
	return o, nr, err
}

// Set is the destinations of the policy that is in force.
type Set struct {
	*shared
	isHasty    bool // see [Set.Hasty]
	leavesCold bool // see [Set.WithoutFetches]
}

// shared is what a set has in common with the results of [Set.Hasty] and [Set.WithoutFetches].
type shared struct {
	env     *env.Env
	dir     *state.Dir
	host    *pipeline.Host
	ring    atomic.Pointer[sealed.Ring] // all keys that this process has seen
	sources sync.Map                    // the open sources, keyed by address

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
	}}
}

// Hasty returns the same destinations for a caller that has another one to turn to. Calls to their
// stores fail after 10 s without progress.
func (set *Set) Hasty() *Set {
	hasty := *set
	hasty.isHasty = true
	return &hasty
}

// WithoutFetches returns the same destinations for a caller that must not order cold objects, which
// may cost money. A read of such an object still fails with [objects.ErrCold], but the store or the
// source is not asked to fetch it.
func (set *Set) WithoutFetches() *Set {
	limited := *set
	limited.leavesCold = true
	return &limited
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

	audited atomic.Pointer[time.Time] // when this process last found no stranger
	flights flights
	store   Store // zero until it was reached; guarded by shared.mu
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

// Failing returns the last error of each destination or source that fails.
func (set *Set) Failing() map[string]string {
	errs := make(map[string]string)
	for _, name := range append(set.dir.Policy().Names(), set.Sources()...) {
		d := set.Get(name)
		if err := env.First(d.Writes.Err(), d.Reads.Err(), d.Audits.Err()); err != nil {
			errs[name] = fmt.Sprintf("%.1000s", err)
		}
	}
	return errs
}

// Store returns the store of a destination for reading. Another disk at its address would make all
// copies look lost, so the marker must fit.
func (set *Set) Store(ctx context.Context, name string) (Store, error) {
	s, err := set.sharedStore(ctx, name)
	s.isHasty = set.isHasty
	s.leavesCold = set.leavesCold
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
	s, m, err := set.Open(ctx, d.Address)
	if err == nil {
		err = s.CheckMarker(m, Marker{set.dir.ID, name})
	}
	if err == nil {
		err = s.CheckForm(set.dir.Policy(), name)
	}
	if env.Is(err, ErrStalled, sealed.ErrKey) {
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

// Own is Checked for callers that write, delete, or rely on objects staying. It fails with
// [ErrDiverged] if another volume owns the destination, or has written to it.
func (set *Set) Own(ctx context.Context, name string) (Store, error) {
	return set.OwnIf(ctx, name, func(s Store) error { return set.checkHistory(ctx, name, s) })
}

// OwnIf is [Set.Own] for a caller that makes its own [Audit], and concludes it.
func (set *Set) OwnIf(ctx context.Context, name string, audit func(Store) error) (Store, error) {
	s, err := set.Store(ctx, name)
	if err != nil {
		return s, err
	}
	var o Owner
	var nr int
	var ring *sealed.Ring
	err = s.Both(func() error {
		if _, err := set.marked(ctx, name); err != nil {
			return err
		}
		return CheckOutside(set.env, s.String())
	}, func() (err error) {
		o, nr, ring, err = set.ownerAndKeys(ctx, s)
		return err
	})
	if err == nil {
		err = set.checkOwner(name, s, o)
	}
	if err == nil {
		err = audit(s)
	}
	if err != nil || ring == nil || slices.Contains(o.Keys, ring.Newest()) {
		return s, err
	}
	// A key is recorded before its first object, so that a process without it uses no object.
	if err := set.putOwner(ctx, name, s, nr+1, o.Fsid, ring); !env.Is(err, unix.EEXIST) {
		return s, err
	}
	if _, next, err := s.Owner(ctx); err != nil || next <= nr {
		return s, env.First(err, fmt.Errorf("%v does not list its last record in %s: check it", s, OwnersPrefix))
	}
	return set.Own(ctx, name)
}

func (set *Set) putOwner(
	ctx context.Context, name string, s Store, nr int, generation container.Sum, ring *sealed.Ring,
) error {
	return s.PutJSON(ctx, ownerKey(nr), Owner{
		Fsid: generation, Since: set.env.Now(), Policy: set.dir.Policy().Text, Keys: ring.IDs(),
		Marker: Marker{set.dir.ID, name}, Volume: container.Sum(set.env.Volume.Fsid()),
	})
}

// Claim marks a store as a destination that this volume owns. It takes one from another volume only
// with takeOver.
func (set *Set) Claim(ctx context.Context, name string, s Store, takeOver bool) error {
	if err := env.Ignore(s.putMarker(ctx, Marker{set.dir.ID, name}), unix.EEXIST); err != nil {
		return err
	}
	o, nr, ring, err := set.ownerAndKeys(ctx, s)
	if takeOver {
		err = env.Ignore(err, container.ErrDamaged)
	}
	generation, noteErr := set.dir.Generation()
	if err = env.First(err, noteErr); err == nil && uint64(o.Fsid) != generation && (nr == 0 || takeOver) {
		err = set.putOwner(ctx, name, s, nr+1, container.Sum(generation), ring)
	}
	if err == nil {
		_, err = set.Own(ctx, name)
	}
	return err
}

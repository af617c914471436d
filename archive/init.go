// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
)

// Init gives the volume at path an archive that copies all files to each address, and returns its
// policy file. Without addresses it prepares the destinations that were added to the policy. takeOver
// makes this volume the owner of destinations that it was restored from. Init can be repeated.
func Init(ctx context.Context, path string, addresses []string, takeOver bool, o Options) (string, error) {
	e, close, err := onHost(path, o)
	if err != nil {
		return "", err
	}
	defer close()
	return initialize(ctx, e, absolute(addresses), takeOver)
}

func initialize(ctx context.Context, e *env.Env, addresses []string, takeOver bool) (string, error) {
	a, err := newArchive(e)
	if err != nil {
		return "", err
	}
	p, err := a.policyFor(addresses)
	if err != nil {
		return "", err
	}
	id, stores := cmp.Or(a.dir.ID, env.RandomName()), make(map[string]destination.Store)
	for name, address := range p.Destinations { // all are checked before anything is written
		if stores[name], err = a.checkAddress(ctx, destination.Marker{Archive: id, Destination: name}, address); err != nil {
			return "", err
		}
	}
	if err := a.dir.SetUp(id, p.Text); err != nil {
		return "", err
	}
	for _, name := range p.Names() {
		if err := a.destinations.Claim(ctx, name, stores[name], false); err != nil && !(takeOver && errors.Is(err, unix.EPERM)) {
			return "", err
		}
	}
	if takeOver {
		err = a.as(ctx, "init", func(m *member) error { return m.tasks.TakeOver(ctx, stores) })
	}
	return a.PolicyFile(), err
}

// policyFor returns the policy that Init puts in force.
func (a *Archive) policyFor(addresses []string) (*policy.Policy, error) {
	old, err := a.dir.ReadPolicy()
	if len(addresses) == 0 {
		if errors.Is(err, unix.ENOENT) {
			err = ErrNoArchive
		}
		return old, err
	}
	p, err := policy.Parse([]byte(policy.New(addresses)))
	switch {
	case err != nil || a.dir.ID == "":
		return p, err
	case old == nil || !maps.Equal(old.Destinations, p.Destinations):
		return nil, fmt.Errorf("the volume has an archive: add destinations to %s, then run init without --to: %w", a.PolicyFile(), unix.EEXIST)
	}
	return old, nil
}

func absolute(addresses []string) (list []string) {
	for _, address := range addresses {
		if abs, err := filepath.Abs(address); err == nil && !strings.Contains(address, "://") {
			address = abs
		}
		list = append(list, address)
	}
	return list
}

func (a *Archive) checkAddress(ctx context.Context, want destination.Marker, address string) (destination.Store, error) {
	s, has, err := destination.Open(ctx, a.env, address)
	if err != nil {
		return s, err
	}
	if filepath.IsAbs(address) && a.env.Volume.Contains(address) {
		return s, fmt.Errorf("%s is in the volume itself: choose another disk: %w", address, unix.EINVAL)
	}
	return s, env.Ignore(s.CheckMarker(has, want), objects.ErrNoMarker)
}

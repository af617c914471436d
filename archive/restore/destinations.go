// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
)

// Destinations are the destinations that a restore or a drill reads. It knows only their addresses.
type Destinations struct {
	ID        string                       // the ID of the archive
	Stores    map[string]destination.Store // keyed by name
	Addresses map[string]string
	Owner     destination.Owner // the last one
}

// OpenDestinations opens destinations of the archive id, or of any one archive if id is empty.
func OpenDestinations(
	ctx context.Context, e *env.Env, set *destination.Set, id string, addresses ...string,
) (*Destinations, error) {
	from, err := openStores(ctx, set, id, addresses)
	if err == nil {
		from.Owner, err = catalog.LastOwner(ctx, e, from.Stores)
	}
	return from, err
}

func openStores(ctx context.Context, set *destination.Set, id string, addresses []string) (*Destinations, error) {
	from := &Destinations{ID: id, Stores: map[string]destination.Store{}, Addresses: map[string]string{}}
	for _, address := range addresses {
		s, m, err := set.Open(ctx, address)
		if err != nil {
			return nil, err
		}
		if m.Archive == "" {
			return nil, fmt.Errorf("%v: %w", s, objects.ErrNoMarker)
		}
		from.ID = cmp.Or(from.ID, m.Archive)
		if err := s.CheckMarker(m, destination.Marker{Archive: from.ID, Destination: m.Destination}); err != nil {
			return nil, err
		}
		from.Stores[m.Destination] = s
		from.Addresses[m.Destination] = address
	}
	return from, nil
}

// Policy returns the last policy with the present addresses, and without the passwords that release
// 0.2 may have stored. dump may be nil.
func (from *Destinations) Policy(e *env.Env, dump *catalog.Summary) (string, error) {
	why := errors.New("no dump has a policy")
	if dump != nil && dump.Policy != "" {
		text, err := policy.WithAddresses(dump.Policy, from.Addresses)
		if err == nil {
			return text, nil
		}
		why = fmt.Errorf("the policy of the dump is faulty: %w", err)
	}
	if from.Owner.Policy != "" {
		e.Log.Warn("using the policy that the volume had when it got the destination: repeat later changes", "why", why)
		return policy.WithAddresses(from.Owner.Policy, from.Addresses)
	}
	e.Log.Warn("the policy is lost: using one that copies all files and deletes no copy; correct it", "why", why)
	var text strings.Builder
	var copies []string
	for _, name := range slices.Sorted(maps.Keys(from.Stores)) {
		form := from.Stores[name].Form()
		fmt.Fprintf(&text, "destinations.%q = \"/\"\nstorage.%[1]q = { compress = %t, encrypt = %t }\n",
			name, form.Compress, form.Encrypt)
		copies = append(copies, fmt.Sprintf(`{ to = %q, age = "4m" }`, name))
	}
	fmt.Fprintf(&text, "maintenance.keep_deleted = \"forever\"\n\n[[rule]]\ncopies = [%s]\n",
		strings.Join(copies, ", "))
	return policy.WithAddresses(text.String(), from.Addresses)
}

// RepairMarkers writes the markers again that destinations have lost, since nothing can be recalled
// without them. It leaves an address alone that has no archive, such as an empty mount point.
func RepairMarkers(ctx context.Context, e *env.Env, set *destination.Set, id string, addresses []string) error {
	var stores []destination.Store
	var markers []destination.Marker
	for _, address := range addresses {
		s, m, err := set.Open(ctx, address)
		if env.Ignore(err, container.ErrDamaged) != nil {
			return err
		}
		if m.Archive == "" {
			s, err = set.SealedByNames(ctx, s.Unmarked())
			if err != nil {
				return err
			}
			if m, err = catalog.LostMarker(ctx, s); err != nil || m.Destination == "" {
				return cmp.Or(err, fmt.Errorf("%v: %w", s, objects.ErrNoMarker))
			}
			stores = append(stores, s)
			markers = append(markers, m)
		}
		id = cmp.Or(id, m.Archive)
	}
	id = cmp.Or(id, env.RandomName())
	for i, m := range markers {
		m.Archive = cmp.Or(m.Archive, id)
		if err := stores[i].ReplaceMarker(ctx, m); err != nil {
			return fmt.Errorf("the marker of a destination is lost: allow writes there, for a new one: %w", err)
		}
		e.Log.Warn("the marker of a destination was missing or damaged, and is replaced: run 'scoutfs archive verify'",
			"destination", m.Destination)
	}
	return nil
}

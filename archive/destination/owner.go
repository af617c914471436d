// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// Owner says which volume may write to a destination.
type Owner struct {
	Generation container.Sum `json:"fsid"`
	Since      time.Time     `json:"since"`
	Policy     string        `json:"policy"` // the text of the policy, for a restore without a dump
	// Keys are the IDs of all keys that the objects may need. A new key adds a record of the same
	// volume.
	Keys []string `json:"keys,omitempty"`
	// Marker lets a restore replace a lost marker. Records of releases up to 0.3 lack it.
	Marker Marker `json:"marker,omitzero"`
	// Volume is the fsid of the devices. Records of releases up to 0.4 lack it.
	Volume container.Sum `json:"volume,omitempty"`
}

// IsVolume reports whether the owner is a generation of the volume with an fsid.
func (o Owner) IsVolume(fsid uint64) bool { return uint64(cmp.Or(o.Volume, o.Generation)) == fsid }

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
	if env.Is(err, container.ErrDamaged) || err == nil && o.Generation == 0 {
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

// ReadOwners returns the records of a store's owners that can be read, the oldest first.
func (s Store) ReadOwners(ctx context.Context) (list []Owner, _ error) {
	numbers, err := s.Owners(ctx)
	for _, nr := range numbers {
		if o, err := s.ReadOwner(ctx, nr); err == nil {
			list = append(list, o)
		} else if !env.Is(err, unix.EIO, objects.ErrCold) {
			return nil, err
		}
	}
	return list, err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	"scoutfs/base/text"
)

// Marker says which destination a store is.
type Marker struct {
	Archive     string `json:"archive"`
	Destination string `json:"destination"`
}

// storedMarker is the contents of [objects.Marker]. If the destination is not plain, the outer
// names fit no archive. That is the stored form since release 0.3.
type storedMarker struct {
	Marker
	Sealed *sealedMarker `json:"sealed,omitempty"`
}

type sealedMarker struct {
	Format int `json:"format"`
	Marker
	sealed.Form
}

const sealedFormat = 1

// Open returns the store at an address and its marker, which is zero if it has none. The error
// matches [sealed.ErrKey] unless this process has a key of the store.
func (set *Set) Open(ctx context.Context, address string) (s Store, _ Marker, err error) {
	s.manner = set.manner
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	s.raw, err = set.env.OpenStore(dog.ctx, address, s.options())
	if err != nil {
		return s, Marker{}, err
	}
	m, form, err := s.readMarker(ctx)
	if err != nil {
		return s, m, err
	}
	s = set.Sealed(s, form)
	return s, m, set.checkAnyKey(ctx, s)
}

// readMarker returns zero values if the store has no marker.
func (s Store) readMarker(ctx context.Context) (Marker, sealed.Form, error) {
	var m storedMarker
	switch err := s.GetJSON(ctx, objects.Marker, &m); {
	case env.Is(err, container.ErrDamaged):
		return Marker{}, sealed.Form{}, fmt.Errorf("%w; remove it, and run 'scoutfs archive init MOUNT'", err)
	case err != nil || m.Sealed == nil:
		return m.Marker, sealed.Form{}, env.Ignore(err, unix.ENOENT, objects.ErrNoMarker)
	case m.Sealed.Format != sealedFormat:
		return m.Marker, sealed.Form{}, fmt.Errorf("%v has format %d: upgrade scoutfs: %w", s, m.Sealed.Format,
			text.Explained(unix.EOPNOTSUPP))
	}
	return m.Sealed.Marker, m.Sealed.Form, nil
}

func (s Store) putMarker(ctx context.Context, m Marker) error {
	stored := storedMarker{Marker: m}
	if s.seal != nil {
		stored.Marker = Marker{Destination: fmt.Sprintf("%s (%v: upgrade scoutfs)", m.Destination, s.Form())}
		stored.Sealed = &sealedMarker{sealedFormat, m, s.Form()}
	}
	return s.PutJSON(ctx, objects.Marker, stored)
}

// ReplaceMarker is for a store whose marker is missing or damaged.
func (s Store) ReplaceMarker(ctx context.Context, m Marker) error {
	if err := s.putMarker(ctx, m); !env.Is(err, unix.EEXIST) {
		return err
	}
	if err := s.Delete(ctx, objects.Marker); err != nil {
		return err
	}
	return s.putMarker(ctx, m)
}

// SealedByNames returns a plain store in the form that most names of its objects show, or those of
// its owners if it has no objects.
func (set *Set) SealedByNames(ctx context.Context, s Store) (Store, error) {
	var form sealed.Form
	counts := make(map[sealed.Form]int)
	for _, prefix := range []string{ObjectsPrefix, OwnersPrefix} {
		err := s.Each(ctx, prefix, func(o objects.Info) {
			key, has := sealed.SplitName(o.Key)
			if key == ObjectKey(ObjectID(key)) || key == ownerKey(1) {
				counts[has]++
			}
			if counts[has] > counts[form] {
				form = has
			}
		})
		if err != nil {
			return s, err
		}
	}
	return set.Sealed(s, form), nil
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

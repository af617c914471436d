// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"sync"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// Traits returns the traits of a destination, which are zero until it was opened.
func (set *Set) Traits(name string) objects.Traits {
	d := set.Get(name)
	set.mu.Lock()
	defer set.mu.Unlock()
	return d.store.Traits()
}

// ReadBacks remembers the answers of [Store.IsReadBack] during one pass over many files.
type ReadBacks map[Place]func() (bool, error)

// Of asks the store of a copy, once for each object.
func (m ReadBacks) Of(ctx context.Context, s Store, c *container.Copy) (bool, error) {
	at := PlaceOf(c)
	if m[at] == nil {
		m[at] = sync.OnceValues(func() (bool, error) { return s.IsReadBack(ctx, at.Object) })
	}
	return m[at]()
}

// IsReadBack reports whether an object and its segments were read from the medium that keeps them.
func (s Store) IsReadBack(ctx context.Context, id string) (bool, error) {
	if !s.Traits().VerifiesLater {
		return true, nil
	}
	keys := []string{ObjectKey(id)}
	if set := container.SetOf(id); set != "" {
		list, err := s.List(ctx, set.Prefix())
		if err != nil {
			return false, err
		}
		for _, o := range list {
			keys = append(keys, o.Key)
		}
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	for _, key := range keys {
		dog.restart(0)
		if ok, err := s.raw.IsReadBack(dog.ctx, key); !ok {
			return false, dog.explain(s, err)
		}
	}
	return true, nil
}

// warmUnlisted asks for segments by their numbers, since a tape server lists nothing during a
// rebuild. It returns the error of the listing unless the first segment is coming.
func (s Store) warmUnlisted(ctx context.Context, set container.SegmentSet, listErr error) error {
	for i := int64(0); s.Traits().VerifiesLater && s.warm(ctx, set.Key(i)) == nil; i++ {
		listErr = nil
	}
	return listErr
}

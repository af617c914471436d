// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"sync"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/traits"
)

// ObjectSize returns the size of objects that a destination asks for. That is 0 for most, and for
// one that was not opened yet.
func (set *Set) ObjectSize(name string) int64 {
	d := set.Get(name)
	set.mu.Lock()
	defer set.mu.Unlock()
	return d.store.Traits().ObjectSize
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
	if set := layout.SetOf(id); set != "" {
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
		if ok, err := traits.IsReadBack(dog.ctx, s.raw, key); !ok {
			return false, dog.explain(s, err)
		}
	}
	return true, nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"time"

	"scoutfs/archive/traits"
)

// Retain keeps an object from being deleted before a time, if the store has locks.
func (s Store) Retain(ctx context.Context, key string, until time.Time) error {
	r, ok := s.raw.(traits.Retainer)
	if !ok || s.Traits().Lock == 0 {
		return nil
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	return dog.explain(s, r.Retain(dog.ctx, key, until))
}

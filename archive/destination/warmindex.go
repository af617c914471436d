// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"

	"golang.org/x/sys/unix"

	"scoutfs/archive/objects"
)

// GetWarm returns a range of an object from its warm index. It fails with ENOENT if the object has
// no such index, or if the range begins before it. The caller must check the bytes.
func (s Store) GetWarm(ctx context.Context, o objects.Info, off, n int64) ([]byte, error) {
	if !o.Cold && !s.Traits().WarmIndexes {
		return nil, unix.ENOENT
	}
	index, err := s.Stat(ctx, IndexesPrefix+ObjectID(o.Key))
	if err != nil {
		return nil, err
	}
	if s.compresses(o.Key) {
		if o.Size, err = s.sizeByIndex(ctx, index); err != nil {
			return nil, err
		}
	}
	if off -= o.Size - index.Size; off < 0 {
		return nil, unix.ENOENT
	}
	return s.Get(ctx, index.Key, off, n)
}

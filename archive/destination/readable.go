// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"io/fs"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// CheckReadable reads the index of a new object and the start of each of its segments. A server can
// prove that it has got the right bytes, and still fail to serve them. A cold object passes, and is
// not asked for.
func (s Store) CheckReadable(ctx context.Context, o objects.Info) error {
	if o.Cold {
		return nil
	}
	s.leavesCold = true
	err := s.ReadInnerIndex(ctx, o, func(uint64, *container.Entry) error { return fs.SkipAll })
	err = env.Ignore(err, fs.SkipAll)
	if set := container.SetOf(ObjectID(o.Key)); err == nil && set != "" {
		err = s.checkSegmentsReadable(ctx, set)
	}
	return env.Ignore(err, objects.ErrCold)
}

func (s Store) checkSegmentsReadable(ctx context.Context, set container.SegmentSet) error {
	list, err := s.List(ctx, set.Prefix())
	if err != nil {
		return err
	}
	for _, segment := range list {
		if _, err := s.Get(ctx, segment.Key, 0, 1); err != nil {
			return err
		}
	}
	return nil
}

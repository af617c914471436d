// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
)

// DumpTimes returns, by the ID of each dump of a store, the earliest time whose tree has that dump.
// It does not read those again that an earlier result has.
func DumpTimes(ctx context.Context, s destination.Store, known map[string]time.Time) (map[string]time.Time, error) {
	ids, err := s.Dumps(ctx)
	if err != nil {
		return nil, err
	}
	times := make(map[string]time.Time)
	for _, id := range ids {
		if t, ok := known[id]; ok {
			times[id] = t
			continue
		}
		sum, err := ReadHead(ctx, s, id)
		if err == nil {
			end := sum.finished()
			if sum.End.IsZero() { // release 0.2 tells the end only in the entries
				err = ReadDump(ctx, s, sum, func(e *container.Entry) error {
					end = time.Unix(0, max(end.UnixNano(), e.Seen))
					return nil
				})
			}
			if err == nil {
				times[id], err = s.ShownFrom(ctx, end, destination.SummaryKey(id), destination.GuidesPrefix+id)
			}
		}
		if env.Ignore(err, container.ErrDamaged, unix.ENOENT) != nil {
			return nil, err
		}
	}
	return times, nil
}

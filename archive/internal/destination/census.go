// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"

	"scoutfs/archive/objects"
)

// Census describes the objects of a store in a few bytes.
type Census struct {
	Last  string `json:"last"`  // the greatest key
	Count int64  `json:"count"` // the number of objects up to Last
	Bytes int64  `json:"bytes"`
}

// TakeCensus lists the objects, and reports whether some of an earlier census are gone or shorter.
func (s Store) TakeCensus(ctx context.Context, earlier Census) (now Census, hasShrunk bool, _ error) {
	err := s.eachObject(ctx, func(o objects.Info) {
		now = Census{max(now.Last, o.Key), now.Count + 1, now.Bytes + o.Size}
		if o.Key <= earlier.Last {
			earlier.Count--
			earlier.Bytes -= o.Size
		}
	})
	return now, err == nil && (earlier.Count > 0 || earlier.Bytes > 0), err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"context"

	"scoutfs/block"
)

// RunOnce reads a volume with digests, or exactly. The report is nil if digests do not suffice.
func RunOnce(ctx context.Context, meta, data block.Device, exact bool) (*Report, error) {
	return runOnce(ctx, meta, data, Options{}.withDefaults(), exact)
}

// WithOpenEdges returns options that leave room for only n edges of data extents.
func WithOpenEdges(n int) Options { return Options{maxOpenEdges: n} }

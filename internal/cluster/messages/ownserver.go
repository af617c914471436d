// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"context"

	"scoutfs/format"
)

// SizeRelay tells the other mounts a size for the server's own mount, which so needs no connection
// to itself. It returns the inodes of the group that they use. ok is false if the server has
// stopped, or ctx is done.
type SizeRelay func(ctx context.Context, news format.SizeNews) (bits [16]uint64, ok bool)

func (r SizeRelay) relay() SizeRelay { return r }

// SizeRelayOf returns the relay that a server embeds.
func SizeRelayOf(server interface{ relay() SizeRelay }) SizeRelay { return server.relay() }

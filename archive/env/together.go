// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"slices"

	"scoutfs/client"
)

// MaxTogether is how many elements share a request in [Together].
const MaxTogether = 256

// Batcher is a [Volume] other than a [client.Mount] that can serve many calls with one request.
type Batcher interface {
	Together(n int, task func(v Volume, i int))
}

// Together calls fn for each element. The calls on single inodes that fn makes through the volume
// that it gets share their requests with those for the other elements. Only one fn runs at a time,
// and the others continue during each such call. So fn must hold no lock during a call, and must
// not pass its volume to another goroutine.
func Together[T any](v Volume, list []T, fn func(v Volume, i int, x T)) {
	first := 0
	for part := range slices.Chunk(list, MaxTogether) {
		task := func(v Volume, i int) { fn(v, first+i, part[i]) }
		switch v := v.(type) {
		case *client.Mount:
			v.Together(len(part), func(m *client.Mount, i int) { task(m, i) })
		case Batcher:
			v.Together(len(part), task)
		default:
			for i := range part {
				task(v, i)
			}
		}
		first += len(part)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store_test

import (
	"testing"

	"scoutfs/cluster/server/store"
)

// The blocks go through the device several times.
func TestEdgesAreAllocatedLast(t *testing.T) {
	const total = 30000
	v := newVolume(t, total)
	s, stop := v.start(store.Options{})
	b := &borrower{t: t, s: s}
	for range 20 {
		for _, blkno := range b.borrow(4000) {
			if blkno < 16 || blkno >= total-16 {
				t.Fatalf("block %d is lent", blkno)
			}
		}
		b.free(4000)
	}
	stop()
	v.check(v.meta)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"syscall"
	"testing"

	"scoutfs/format"
)

// TestStaleRoots: stale blocks are an error if the server still gives the same roots,
// but not if another task had got them before.
func TestStaleRoots(t *testing.T) {
	newer := format.NetRoots{FSRoot: format.BtreeRoot{Height: 1}}
	read := func(s *snapshot) error {
		if s.roots == newer {
			return nil
		}
		return &format.StaleError{}
	}
	e, n := new(Engine), 0
	err := e.withRoots(func() (*snapshot, error) {
		if n++; n == 3 {
			return &snapshot{roots: newer, stale: e.stats.StaleReads.Load()}, nil
		}
		return new(snapshot), nil // asked for before all of this
	}, read)
	if err != nil || n != 3 {
		t.Errorf("old roots of another task: %v after %d", err, n)
	}
	n = 0
	err = e.withRoots(func() (*snapshot, error) {
		n++
		return &snapshot{stale: e.stats.StaleReads.Load()}, nil
	}, read)
	if !errors.Is(err, syscall.EIO) || n != 2 {
		t.Errorf("the same roots again: %v after %d", err, n)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"testing"

	"scoutfs/format"
)

// unalignedBatches deals batches that share their first and last group with other mounts, as a
// server does after a mount has asked for an odd number.
type unalignedBatches struct {
	Service
	next format.Ino
}

func (s *unalignedBatches) AllocInodes(_ context.Context, n uint64) (format.NetInoRange, error) {
	s.next += format.Ino(2*n + 100)
	return format.NetInoRange{Ino: s.next, Nr: n}, nil
}

// A lane stays within its batches, and gives no number twice, also when its groups run out.
func TestLanesStayInBatches(t *testing.T) {
	v := &Volume{service: new(unalignedBatches), tun: new(Tunables)}
	seen := map[format.Ino]bool{}
	for range 2 * dirLanes * format.LockGroup {
		ino, err := v.newIno(t.Context(), true)
		if err != nil || seen[ino] || ino%(2*format.InoBatch+100) >= format.InoBatch {
			t.Fatalf("number %d: given before %v, error %v", ino, seen[ino], err)
		}
		seen[ino] = true
	}
}

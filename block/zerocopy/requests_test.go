// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package zerocopy

import (
	"errors"
	"testing"

	"scoutfs/block"
)

// Stop reports the operations that run, and none begins afterwards. The pages have no ring, so an
// operation would panic.
func TestStop(t *testing.T) {
	var r Requests
	p := &Pages{Shadow: Shadow{Buf: make([]byte, 4096)}, Size: 4096}
	r.Add(1, p)
	if !r.enter() || r.Stop() {
		t.Error("Stop has missed an operation")
	}
	r.leave()
	if p.Read(nil, []block.Op{{Buf: p.Shadow.Buf}}) || !errors.Is(p.Fetch(), ErrStopped) ||
		!errors.Is(p.Deliver(1), ErrStopped) || !r.Stop() {
		t.Error("an operation has begun after Stop")
	}
}

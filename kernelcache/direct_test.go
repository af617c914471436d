// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import "testing"

// A direct write has to drop pages that were read while the device had it.
func TestDirectWriteNoticesReads(t *testing.T) {
	k := new(Cache)
	d := &direct{cache: k, write: k.transfers.begin(transfer{ino: 5, write: true, bypass: true}, 0, pageSize)}
	k.transfers.begin(transfer{ino: 5}, pageSize, pageSize)
	if d.hasStalePages() {
		t.Error("a read of another page counts")
	}
	k.transfers.begin(transfer{ino: 5}, 0, pageSize)
	if !d.hasStalePages() {
		t.Error("a read of the same page does not count")
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"testing"

	"scoutfs/mount"
)

// TestKeepaliveRange: the longest timeout that a socket takes is accepted, and the message about a
// longer one says so.
func TestKeepaliveRange(t *testing.T) {
	if o, err := mount.ParseOptions("metadev_path=/dev/m,tcp_keepalive_timeout_ms=2147483647"); err != nil ||
		o.TCPKeepaliveMS != 1<<31-1 {
		t.Errorf("%d, %v", o.TCPKeepaliveMS, err)
	}
	const want = `mount option "tcp_keepalive_timeout_ms=2147483648": must be between 3001 and 2147483647`
	if _, err := mount.ParseOptions("metadev_path=/dev/m,tcp_keepalive_timeout_ms=2147483648"); err == nil ||
		err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

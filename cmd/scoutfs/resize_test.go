// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"testing"

	"scoutfs/format"
)

// TestResizeToZero: a size of 0 leaves that device alone and the other size is used.
func TestResizeToZero(t *testing.T) {
	var asked []format.NetResize
	dir := fake(t, func(_ format.IoctlNr, arg []byte) (int, error) {
		r, _ := format.Load[format.NetResize](arg)
		asked = append(asked, r)
		return 0, nil
	})
	scoutfs("resize-devices", "-p", dir, "-m", "0", "-d", "1G").check(t, 0, "", "")
	scoutfs("resize-devices", "-p", dir, "-m", "0x0", "-d", "0G").check(t, 0, "", "")
	if want := []format.NetResize{{DataBlocks: 1 << 18}, {}}; !slices.Equal(asked, want) {
		t.Errorf("asked for %+v, want %+v", asked, want)
	}
}

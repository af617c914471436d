// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import "testing"

// A direct write has to drop pages that were read while the device had it.
func TestDirectWriteNoticesReads(t *testing.T) {
	k := &Cache{conn: newKernel{}}
	k.OpenWriter(5, true)
	var write, other, same Transfer
	k.BeginWrite(&write, Write{Ino: 5, N: pageSize, Bypass: true})
	k.BeginRead(&other, Read{Ino: 5, Off: pageSize, N: pageSize})
	if k.HasStalePages(&write) {
		t.Error("a read of another page counts")
	}
	k.BeginRead(&same, Read{Ino: 5, N: pageSize})
	if !k.HasStalePages(&write) {
		t.Error("a read of the same page does not count")
	}
}

type newKernel struct{ Conn }

func (newKernel) DropsBypassed() bool { return true }

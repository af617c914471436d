// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"testing"

	"scoutfs/format"
)

// TestRemoveLooksAtOwnLocks removes a mount while other mounts have many locks. Remove must not
// search all locks, because all mounts wait for it. Locks without entries are freed.
func TestRemoveLooksAtOwnLocks(t *testing.T) {
	s := NewServer(func() uint64 { return 1 })
	ask := func(rid format.Rid, ino format.Ino, mode format.LockMode) []Out {
		return s.Request(rid, 1, format.NetLock{Key: InodeGroup(ino).Start(), NewMode: mode})
	}
	for ino := range format.Ino(1000) {
		ask(1, ino*format.LockGroup, format.LockWrite)
	}
	if n := testing.AllocsPerRun(10, func() { s.Remove(2) }); n > 5 {
		t.Errorf("%v allocations for a mount without locks", n)
	}
	outs := ask(1, 0, format.LockNull) // asks for the own grant first
	s.InvalidateDone(1, outs[0].Lock)
	outs = ask(2, format.LockGroup, format.LockRead)
	s.InvalidateDone(1, outs[0].Lock)
	outs = ask(2, format.LockGroup, format.LockWrite)
	s.InvalidateDone(1, outs[0].Lock)
	if a, b := len(s.mounts[1]), len(s.mounts[2]); a != 998 || b != 1 {
		t.Errorf("parts in %d and %d locks, want 998 and 1", a, b)
	}
	s.Remove(1)
	s.Remove(2)
	if len(s.locks)+len(s.mounts) != 0 {
		t.Errorf("%d locks and %d mounts are left", len(s.locks), len(s.mounts))
	}
}

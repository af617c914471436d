// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// A write is remembered for returnTime, whatever is written to other files of its shard.
func TestLateWriteBesideOtherFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a transfers
		const first, other = format.Ino(1), 1 + format.Ino(len(a))
		write := func(ino format.Ino) { a.begin(&Transfer{ino: ino, write: true}, 0, 100).End() }
		write(first)
		write(other)
		if !a.mayRaise(first, 99) || !a.mayRaise(other, 99) || a.mayRaise(first, 100) {
			t.Errorf("after two writes up to byte 100: %v", a.shard(first).lastWrites)
		}
		time.Sleep(returnTime)
		write(other)
		if left := a.shard(first).lastWrites; len(left) != 1 || a.mayRaise(first, 0) {
			t.Errorf("old writes are kept: %v", left)
		}
	})
}

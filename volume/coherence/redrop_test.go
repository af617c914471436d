// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"
)

// A WRITE that arrives long after a revocation still drops its pages that were read since. The
// next one does not: the kernel has made it after the reply to the first.
func TestLateWriteDropsRereadPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a transfers
		const ino = 7
		a.addWriters(ino, 1, true)
		read := func(page int64) { a.begin(&Transfer{ino: ino}, page*pageSize, pageSize).End() }
		write := func(what string, want byteRange) {
			t.Helper()
			time.Sleep(time.Hour)
			w := a.begin(&Transfer{ino: ino, write: true}, 0, 4*pageSize)
			defer w.End()
			if _, before := w.stale(); before != want {
				t.Errorf("%s drops %v, want %v", what, before, want)
			}
		}
		read(0)
		write("a write without a revocation", byteRange{})
		a.beginDrop(ino)
		read(1)
		a.endDrop(ino)
		read(2)
		write("the first write", byteRange{pageSize, 3 * pageSize})
		read(2)
		write("the second write", byteRange{})
		for page := range int64(2) {
			a.beginDrop(ino)
			a.endDrop(ino)
			read(page)
		}
		write("a write after two revocations", byteRange{pageSize, 2 * pageSize})
	})
}

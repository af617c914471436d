// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"

	"scoutfs/format"
)

// failedWorld has the numbers of pages in place of offsets.
type failedWorld struct {
	t       *testing.T
	offline int64 // the first page that is offline
	transfers
}

func (w *failedWorld) fail(ino format.Ino, from, to int64) {
	read := w.begin(&Transfer{ino: ino}, from*pageSize, (to-from)*pageSize)
	defer read.End()
	read.FailedOffline()
}

func (w *failedWorld) arrive(ino format.Ino, page, wantDropped int64) {
	w.t.Helper()
	read := w.begin(&Transfer{ino: ino}, page*pageSize, pageSize)
	defer read.End()
	_, rest := read.takeFailed(byteRange{read.from, w.offline * pageSize})
	if rest.to-rest.from != wantDropped*pageSize || wantDropped > 0 && rest.from != read.to {
		w.t.Errorf("page %d of inode %d drops %v, want the %d pages after it", page, ino, rest, wantDropped)
	}
}

func TestFailedPagesAreDroppedOnce(t *testing.T) {
	w := failedWorld{t: t, offline: 1 << 20}
	w.fail(5, 0, 10)
	w.fail(5, 20, 30) // the requests of a window arrive in any order
	w.fail(5, 10, 20)
	w.fail(5, 100, 110) // those of another reader
	w.fail(69, 30, 40)  // in the same shard
	w.arrive(5, 30, 0)
	w.arrive(5, 12, 17)
	w.arrive(5, 13, 0)
	w.arrive(5, 0, 11)
	w.arrive(5, 0, 0)
	w.arrive(5, 100, 9)
	w.arrive(69, 30, 9)
	if left := w.shard(5).failed; len(left) != 0 {
		t.Errorf("%v is left", left)
	}
}

func TestFailedPagesStayWhileOffline(t *testing.T) {
	w := failedWorld{t: t, offline: 10}
	w.fail(5, 0, 30)
	w.arrive(5, 0, 9)
	w.offline = 11
	w.arrive(5, 10, 0)
	w.offline = 50
	w.arrive(5, 11, 18)
}

func TestEarlierFailedPagesAreDropped(t *testing.T) {
	w := failedWorld{t: t, offline: 1 << 20}
	w.fail(5, 0, 30)
	read := w.begin(&Transfer{ino: 5}, 29*pageSize, pageSize)
	defer read.End()
	before, _ := read.takeFailed(byteRange{10 * pageSize, 30 * pageSize})
	if before != (byteRange{10 * pageSize, 29 * pageSize}) {
		t.Errorf("the last page drops %v", before)
	}
	w.arrive(5, 0, 9)
}

func TestOldestFailedPagesAreForgotten(t *testing.T) {
	w := failedWorld{t: t, offline: 1 << 20}
	for i := range int64(maxFailed + 1) {
		w.fail(5, 100*i, 100*i+10)
	}
	w.arrive(5, 0, 0)
	w.arrive(5, 100, 9)
}

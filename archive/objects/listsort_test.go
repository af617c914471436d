// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

func TestLongListingIsSortedOutsideOfMemory(t *testing.T) {
	testenv.Slow(t)
	const n = 100_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	info := func(i int) Info {
		return Info{fmt.Sprintf("%0100d", i), int64(i), time.Unix(int64(i), 5).UTC(), i%2 == 0}
	}
	before, next := heap(), 0
	for o, err := range sorted(nil, "", func(add func(Info)) error {
		for i := range n {
			add(info(i * 7 % n))
		}
		return nil
	}) {
		if err != nil || o != info(next) {
			t.Fatalf("object %d is %v: %v", next, o, err)
		}
		if next == n/2 && heap()-before > 100*n {
			t.Error("the listing takes more memory than its keys")
		}
		next++
	}
	if next != n {
		t.Errorf("%d objects are listed", next)
	}
}

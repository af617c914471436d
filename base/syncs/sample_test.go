// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSourceHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Sample[int]
		source := make(chan int, 1)
		get := func(want int, wantFresh bool) {
			t.Helper()
			if n, fresh := v.Get(time.Minute, time.Second, func() int { return <-source }); n != want ||
				fresh != wantFresh {
				t.Errorf("got %d, %v, want %d, %v", n, fresh, want, wantFresh)
			}
		}
		source <- 1
		get(1, true)
		get(1, true)
		time.Sleep(time.Minute)
		get(1, false)
		get(1, false) // a second read would be left over at the end, and fail the test
		source <- 2
		get(2, true)
	})
}

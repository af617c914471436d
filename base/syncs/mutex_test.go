// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs_test

import (
	"sync"
	"testing"

	"scoutfs/base/syncs"
)

// TestExclusion lets goroutines read and write a variable under a mutex.
func TestExclusion(t *testing.T) {
	var (
		rw syncs.RWMutex
		n  int
		wg sync.WaitGroup
	)
	for range 8 {
		wg.Go(func() {
			for range 1000 {
				rw.Lock()
				n++
				rw.Unlock()
				rw.RLock()
				if n == 0 {
					t.Error("a write is lost")
				}
				rw.RUnlock()
			}
		})
	}
	wg.Wait()
	if n != 8000 {
		t.Errorf("%d of 8000 writes", n)
	}
}

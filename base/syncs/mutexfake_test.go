// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build race || invariants || sim

package syncs_test

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/syncs"
)

// TestFakeTime sleeps with a mutex for which other goroutines wait.
func TestFakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu syncs.Mutex
		var rw syncs.RWMutex
		begin := time.Now()
		order := make(chan string, 4)
		use := func(name string, lock, unlock func()) {
			lock()
			time.Sleep(time.Second)
			order <- name
			unlock()
		}
		rw.Lock()
		go use("writer", rw.Lock, rw.Unlock)
		synctest.Wait()
		go use("reader", rw.RLock, rw.RUnlock)
		go use("reader", rw.RLock, rw.RUnlock)
		synctest.Wait()
		go use("mutex", mu.Lock, mu.Unlock)
		time.Sleep(time.Minute)
		rw.Unlock()
		var got string
		for range 4 {
			got += <-order + " "
		}
		if want := "mutex reader reader writer "; got != want {
			t.Errorf("order %q, want %q", got, want)
		}
		if d := time.Since(begin); d != time.Minute+2*time.Second {
			t.Errorf("took %v", d)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"testing"
	"time"
)

// A reader that slept a moment ago can run again. That matters only if the kernel lets it keep the
// page that it slept on.
func TestReaderThatSleptOnPage(t *testing.T) {
	now := time.Now()
	for _, age := range []time.Duration{time.Millisecond, maxCPUWait, maxPageWait} {
		for _, keepsPage := range []bool{false, true} {
			var continued continuedThreads
			r := runState{tid: 1, same: true, sent: now.Add(-age), seen: now, keepsPage: keepsPage}
			continued.add(&r)
			if got, want := continued.needsLook(&r, now), keepsPage && age < maxPageWait; got != want {
				t.Errorf("%v after its size, keeps the page %v: looked at %v", age, keepsPage, got)
			}
		}
	}
}

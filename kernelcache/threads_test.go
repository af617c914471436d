// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"slices"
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

// A new reader displaces another only in a full shard, and then the one with the oldest size.
func TestReadersOfShard(t *testing.T) {
	var s sizeShard
	start := time.Now()
	check := func(age time.Duration, want []int32) {
		t.Helper()
		var got []int32
		for _, r := range s.appendRecent(nil, start.Add(age)) {
			got = append(got, r.tid)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("after %v the readers are %v, want %v", age, got, want)
		}
	}
	var all []int32
	for tid := range int32(sizeReaders) {
		for range tid + 1 {
			s.add(sizeReader{tid: tid, sent: start})
		}
		all = append(all, tid)
		check(0, all)
	}
	s.add(sizeReader{tid: 0, sent: start.Add(time.Millisecond)})
	s.add(sizeReader{tid: 1000, sent: start.Add(time.Millisecond)})
	check(time.Millisecond, append(all[2:], 0, 1000))
	check(maxPageWait, []int32{0, 1000})
}

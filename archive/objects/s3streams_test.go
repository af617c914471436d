// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"errors"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"scoutfs/archive/pipeline"
)

// TestPartsInFlight counts the parts that begin at each moment. With 128 parts of 8 MiB in a wait
// of 140 ms, a host with 32 cores can send 7 GiB/s.
func TestPartsInFlight(t *testing.T) {
	const part, parts = 1 << 10, 128
	defer func(old int64) { partSize = old }(partSize)
	partSize = part
	for _, c := range []struct {
		streams      int
		budget       int64
		width, waits int
	}{{1, 1 << 20, 1, 128}, {16, 1 << 20, 16, 8}, {128, 1 << 20, 128, 1}, {16, 4 * part, 4, 32}} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			var mu sync.Mutex
			begun := make(map[time.Time]int) // guarded by mu
			f.before = func(_ http.ResponseWriter, r *http.Request) bool {
				if operation(r) == "PUT uploadId" {
					mu.Lock()
					begun[time.Now()]++
					mu.Unlock()
					time.Sleep(140 * time.Millisecond)
				}
				return false
			}
			host, b := new(pipeline.Host), content(1, parts*part)
			opts := Options{Streams: host.NewStreams(c.streams, c.budget)}
			if err := s.Put(t.Context(), "a", bytes.NewReader(b), int64(len(b)), opts); err != nil {
				t.Fatal(err)
			}
			var widths []int
			for _, n := range begun {
				widths = append(widths, n)
			}
			if !slices.Equal(widths, slices.Repeat([]int{c.width}, c.waits)) || host.Used() != 0 {
				t.Errorf("%+v: the waits have %v parts, and %d bytes are left", c, widths, host.Used())
			}
			if !bytes.Equal(get(t, s, "a", 0, -1), b) {
				t.Error("other content came back")
			}
		})
	}
}

func TestRangesHaveOneVersion(t *testing.T) {
	for _, ignoresCondition := range []bool{false, true} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			put(t, s, "a", content(1, 100))
			opts := Options{Versions: new(sync.Map)}
			var conditions []bool
			f.before = func(_ http.ResponseWriter, r *http.Request) bool {
				conditions = append(conditions, r.Header.Get("If-Match") != "")
				if ignoresCondition {
					r.Header.Del("If-Match")
				}
				return false
			}
			for off := range int64(2) {
				r, err := s.Open(t.Context(), "a", off, 1, opts)
				if err != nil {
					t.Fatal(err)
				}
				r.Close()
			}
			f.mu.Lock()
			f.objects["a/prefix/a"].data = content(2, 100)
			f.mu.Unlock()
			_, err := s.Open(t.Context(), "a", 2, 1, opts)
			if !errors.Is(err, errReplaced) || !slices.Equal(conditions, []bool{false, true, true}) {
				t.Errorf("the requests have the conditions %v, and the last one says: %v", conditions, err)
			}
		})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/pipeline"
	"scoutfs/bench/shaper"
	"scoutfs/tests/rig/testenv"
)

// shape gives the server a link and limits.
func (f *fakeS3) shape(l shaper.Limits) *shaper.Shaper {
	type shaped struct{}
	s := new(shaper.Shaper)
	s.Set(l)
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		if r.Context().Value(shaped{}) != nil {
			return false
		}
		s.Serve(w, r.WithContext(context.WithValue(r.Context(), shaped{}, true)), f.ServeHTTP)
		return true
	}
	return s
}

// getInRanges reads all ranges of an object at once.
func getInRanges(t *testing.T, s Store, key string, ranges, size int) []byte {
	b := make([]byte, ranges*size)
	var wg sync.WaitGroup
	for i := range ranges {
		wg.Go(func() {
			r, err := s.Open(t.Context(), key, int64(i*size), int64(size), Options{})
			if err == nil {
				defer r.Close()
				_, err = io.ReadFull(r, b[i*size:][:size])
			}
			if err != nil {
				t.Errorf("range %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	return b
}

func TestS3BearsLimits(t *testing.T) {
	testenv.Slow(t)
	const part, parts = 4 << 10, 32
	defer func(old int64) { partSize = old }(partSize)
	partSize = part
	for name, l := range map[string]shaper.Limits{
		"connections": {Link: 2 * part, Connections: 2},
		"requests":    {Link: 8 * part, Requests: 10, Period: time.Minute},
		"bytes":       {Link: 8 * part, Bytes: 8 * part, Period: time.Minute},
	} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			server, b := f.shape(l), content(1, parts*part)
			opts := Options{Streams: new(pipeline.Host).NewStreams(16, 1<<20)}
			if err := s.Put(t.Context(), "a", bytes.NewReader(b), int64(len(b)), opts); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if !bytes.Equal(getInRanges(t, s, "a", parts, part), b) {
				t.Errorf("%s: other content came back", name)
			}
			c := server.Counts()
			if most := int64(len(b)) * 11 / 10; c.Refused == 0 || max(c.Bytes[0], c.Bytes[1]) > most {
				t.Errorf("%s: %+v for %d bytes", name, c, len(b))
			}
		})
	}
}

// The server takes no further connection, and each range takes much longer than the SDK would try.
func TestS3BearsRefusedConnections(t *testing.T) {
	const size, ranges = 4 << 10, 4
	var isFull atomic.Bool
	var refusals atomic.Int32
	overNetwork(t, func(_ context.Context, connect func() (net.Conn, error)) (net.Conn, error) {
		if isFull.Load() {
			refusals.Add(1)
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return connect()
	}, func(t *testing.T, f *fakeS3, s Store) {
		b := content(1, ranges*size)
		put(t, s, "a", b)
		isFull.Store(true)
		server := f.shape(shaper.Limits{Link: size / 20})
		if !bytes.Equal(getInRanges(t, s, "a", ranges, size), b) {
			t.Error("other content came back")
		}
		if n := server.Counts().Bytes[shaper.Down]; n != int64(len(b)) || refusals.Load() == 0 {
			t.Errorf("%d bytes were sent for %d, and %d connections refused", n, len(b), refusals.Load())
		}
	})
}

func TestS3WaitsForBusyServer(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			until := time.Now().Add(LongPatience - time.Minute)
			var staysBusy atomic.Bool
			f.before = func(w http.ResponseWriter, _ *http.Request) bool {
				isBusy := time.Now().Before(until) || staysBusy.Load()
				if isBusy {
					refuse(w, status, "Wait")
				}
				return isBusy
			}
			if err := s.Put(watched(t, 10*time.Second), "a", strings.NewReader("a"), 1, Options{}); err != nil {
				t.Fatal(err)
			}
			staysBusy.Store(true)
			_, err := s.Stat(t.Context(), "a", Options{})
			wantError(t, err, ErrBusy)
		})
	}
}

func TestS3ReaderYields(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		b := content(1, 100_000)
		put(t, s, "a", b)
		var mustYield atomic.Bool
		r, err := s.Open(t.Context(), "a", 0, -1, Options{Yields: mustYield.Load})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		start := make([]byte, 1000)
		if _, err := io.ReadFull(r, start); err != nil {
			t.Fatal(err)
		}
		var ranges []string
		f.before = func(_ http.ResponseWriter, r *http.Request) bool {
			ranges = append(ranges, fmt.Sprint(r.Header.Get("Range"), " ", mustYield.Load()))
			return false
		}
		time.Sleep(time.Second)
		mustYield.Store(true)
		time.AfterFunc(time.Second, func() { mustYield.Store(false) })
		rest, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(append(start, rest...), b) || fmt.Sprint(ranges) != "[bytes=1000-99999 false]" {
			t.Errorf("%d more bytes in the requests %q: %v", len(rest), ranges, err)
		}
	})
}

func TestS3TakesWholeObjectForItsRange(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		b := content(1, 100)
		put(t, s, "a", b)
		f.before = func(_ http.ResponseWriter, r *http.Request) bool {
			r.Header.Del("Range")
			return false
		}
		if !bytes.Equal(get(t, s, "a", 0, 100), b) || !bytes.Equal(get(t, s, "a", 0, 1000), b) {
			t.Error("other content came back")
		}
		for _, part := range [][2]int64{{0, 99}, {1, 1000}, {1, -1}} {
			_, err := s.Open(t.Context(), "a", part[0], part[1], Options{})
			wantError(t, err, syscall.EOPNOTSUPP)
		}
	})
}

func TestS3ListsFetchedVersions(t *testing.T) {
	f := newFakeS3(t)
	f.enableVersions()
	s := f.open(t, "&class=DEEP_ARCHIVE&lock=90d")
	put(t, s, Marker, nil)
	put(t, s, "a", []byte("a"))
	for restore, isCold := range map[string]bool{
		"": true, `ongoing-request="true"`: true, `ongoing-request="false"`: false,
	} {
		f.mu.Lock()
		f.objects["a/prefix/a"].restore = restore
		f.mu.Unlock()
		var got []bool
		for info, err := range s.List(t.Context(), "a", Options{}) {
			wantError(t, err, nil)
			got = append(got, info.Cold)
		}
		if !slices.Equal(got, []bool{isCold}) {
			t.Errorf("with %q the listing says that the object is cold: %v", restore, got)
		}
	}
}

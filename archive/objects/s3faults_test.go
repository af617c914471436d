// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// times lets f handle the first n requests of an operation.
func times(
	n int32, op string, f func(http.ResponseWriter, *http.Request),
) func(http.ResponseWriter, *http.Request) bool {
	var seen atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) bool {
		if operation(r) != op || seen.Add(1) > n {
			return false
		}
		f(w, r)
		return true
	}
}

func busy(w http.ResponseWriter, _ *http.Request)    { refuse(w, 503, "SlowDown") }
func broken(w http.ResponseWriter, _ *http.Request)  { refuse(w, 500, "InternalError") }
func cut(http.ResponseWriter, *http.Request)         { panic(http.ErrAbortHandler) }
func full(w http.ResponseWriter, _ *http.Request)    { refuse(w, 507, "InsufficientStorage") }
func refused(w http.ResponseWriter, _ *http.Request) { refuse(w, 403, "AccessDenied") }

// silent never answers. The server notices the end of the connection only if the body was read.
func silent(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// count returns how many requests of an operation there were, and forgets all.
func (f *fakeS3) count(op string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.requests[op]
	clear(f.requests)
	return n
}

func (f *fakeS3) openUploads() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.uploads)
}

func newMarked(t *testing.T) (*fakeS3, Store) {
	f := newFakeS3(t)
	s := f.open(t, "")
	put(t, s, Marker, nil)
	return f, s
}

// shorten changes a limit for one test.
func shorten(t *testing.T, limit *time.Duration, to time.Duration) {
	old := *limit
	*limit = to
	t.Cleanup(func() { *limit = old })
}

const largeSize = 500_001 // three parts

// TestS3Repeats: requests that failed are repeated until they succeed.
func TestS3Repeats(t *testing.T) {
	testenv.Slow(t)
	for name, fault := range map[string]http.HandlerFunc{"busy": busy, "broken": broken, "cut": cut} {
		t.Run(name, func(t *testing.T) {
			f, s := newMarked(t)
			testRepeats(t, f, s, fault, 3, "POST uploads", "PUT uploadId", "POST uploadId")
		})
	}
	t.Run("silent", func(t *testing.T) {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			testRepeats(t, f, s, silent, 1, "POST uploads", "PUT uploadId") // see TestS3SlowAssembly
		})
	})
}

// testRepeats fails the first requests of each plain operation, and of those of an upload in parts.
func testRepeats(t *testing.T, f *fakeS3, s Store, fault http.HandlerFunc, repeat int32, inParts ...string) {
	for _, op := range []string{"HEAD", "PUT", "GET", "GET list-type", "DELETE"} {
		f.before = times(repeat, op, fault)
		b := content(1, 100_000)
		put(t, s, "a", b)
		if !bytes.Equal(get(t, s, "a", 0, -1), b) {
			t.Error("other content came back")
		}
		if got := listed(t, s, "a"); len(got) != 1 {
			t.Errorf("%q are there", got)
		}
		if err := s.Delete(t.Context(), "a", Options{}); err != nil {
			t.Error(err)
		}
		if n := f.count(op); n <= int(repeat) {
			t.Errorf("%d requests of %s", n, op)
		}
	}
	for _, op := range inParts {
		f.before = times(repeat, op, fault)
		b := content(1, largeSize)
		put(t, s, op, b)
		if !bytes.Equal(get(t, s, op, 0, -1), b) {
			t.Error("other content came back")
		}
	}
}

// TestS3SlowAssembly: the last request of an upload may take long, and is not repeated if it takes
// too long.
func TestS3SlowAssembly(t *testing.T) { inFakeTime(t, testS3SlowAssembly) }

func testS3SlowAssembly(t *testing.T, f *fakeS3, s Store) {
	f.before = func(_ http.ResponseWriter, r *http.Request) bool {
		if operation(r) == "POST uploadId" {
			time.Sleep(2 * silence)
		}
		return false
	}
	put(t, s, "a", content(1, largeSize))
	if n := f.count("POST uploadId"); n != 1 {
		t.Errorf("%d requests", n)
	}
	f.before = times(1, "POST uploadId", silent)
	wantError(t, s.Put(t.Context(), "b", bytes.NewReader(content(1, largeSize)), largeSize, Options{}),
		syscall.ETIMEDOUT)
	if got := listed(t, s, "b"); len(got) != 0 || f.openUploads() != 0 {
		t.Errorf("left behind: %q, %d uploads", got, f.openUploads())
	}
}

// TestS3LostAnswer: a request that was carried out is repeated since its answer was lost.
func TestS3LostAnswer(t *testing.T) {
	for _, op := range []string{"PUT", "POST uploadId", "PUT uploadId", "DELETE"} {
		f, s := newMarked(t)
		var seen atomic.Bool
		f.after = func(r *http.Request) bool { return operation(r) == op && !seen.Swap(true) }
		b := content(1, largeSize)
		put(t, s, "large", b)
		put(t, s, "small", b[:5])
		if !bytes.Equal(get(t, s, "large", 0, -1), b) || !bytes.Equal(get(t, s, "small", 0, -1), b[:5]) {
			t.Errorf("%s: other content came back", op)
		}
		if err := s.Delete(t.Context(), "large", Options{}); err != nil || !seen.Load() {
			t.Errorf("%s: %v", op, err)
		}
	}
}

// TestS3GivesUp: errors that stay are reported, in words and as an errno, and leave nothing behind.
func TestS3GivesUp(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		fault func(http.ResponseWriter, *http.Request)
		want  error
		text  string
	}{
		{busy, ErrBusy, "SlowDown: no (HTTP 503) (after 10 attempts)"},
		{full, syscall.ENOSPC, "no space left on device: InsufficientStorage"},
		{refused, syscall.EACCES, "permission denied: AccessDenied"},
	} {
		for _, op := range []string{"PUT", "POST uploads", "PUT uploadId", "POST uploadId"} {
			f, s := newMarked(t)
			f.before = times(1<<30, op, c.fault)
			size := int64(largeSize)
			if op == "PUT" {
				size = 5
			}
			err := s.Put(t.Context(), "a", bytes.NewReader(content(1, int(size))), size, Options{Patience: NoPatience})
			if err == nil || c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) ||
				!strings.Contains(err.Error(), "a/prefix") {
				t.Errorf("%s: %v, want %q", op, err, c.text)
			}
			if _, err := s.Stat(t.Context(), "a", Options{}); !errors.Is(err, syscall.ENOENT) || f.openUploads() != 0 {
				t.Errorf("%s: left behind: %v, %d uploads", op, err, f.openUploads())
			}
		}
	}
}

// TestS3Deadline: the context ends all attempts.
func TestS3Deadline(t *testing.T) {
	shorten(t, &maxBackoff, time.Hour)
	for _, fault := range []func(http.ResponseWriter, *http.Request){busy, silent} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			f.before = times(1<<30, "PUT uploadId", fault)
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			began := time.Now()
			wantError(t, s.Put(ctx, "a", bytes.NewReader(content(1, largeSize)), largeSize, Options{}),
				context.DeadlineExceeded)
			if d := time.Since(began); d > 20*time.Second {
				t.Errorf("it took %v", d)
			}
			if n := f.openUploads(); n != 0 {
				t.Errorf("%d uploads are left", n)
			}
		})
	}
}

// TestS3CutRead: a reader goes on where a connection was cut, and ends if the object is lost
// meanwhile.
func TestS3CutRead(t *testing.T) {
	testenv.Slow(t)
	f, s := newMarked(t)
	b := content(1, 3*chunkSize)
	put(t, s, "a", b)
	var cuts atomic.Int32
	cutAfter := func(w http.ResponseWriter, r *http.Request) bool {
		if operation(r) != "GET" || cuts.Add(1) > 20 {
			return false
		}
		f.mu.Lock()
		o := f.objects["a/prefix/a"]
		f.mu.Unlock()
		if o == nil {
			return false
		}
		o.header(w.Header())
		r.Header.Del("If-Match")
		http.ServeContent(&cutWriter{w, 100_000}, r, "", o.modified, bytes.NewReader(o.data))
		return true
	}
	f.before = cutAfter
	if !bytes.Equal(get(t, s, "a", 0, -1), b) || !bytes.Equal(get(t, s, "a", 7, 2*chunkSize), b[7:2*chunkSize+7]) {
		t.Error("other content came back")
	}
	cuts.Store(0)
	r, err := s.Open(t.Context(), "a", 0, -1, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := s.Delete(t.Context(), "a", Options{}); err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, r)
	wantError(t, err, syscall.ENOENT)
}

// cutWriter cuts the connection after some bytes.
type cutWriter struct {
	http.ResponseWriter
	left int
}

func (w *cutWriter) Write(b []byte) (int, error) {
	if len(b) > w.left {
		w.ResponseWriter.Write(b[:w.left])
		w.ResponseWriter.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	w.left -= len(b)
	return w.ResponseWriter.Write(b)
}

// TestS3Unconditional: some servers refuse conditional requests.
func TestS3Unconditional(t *testing.T) {
	f, s := newMarked(t)
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("If-None-Match") == "" {
			return false
		}
		refuse(w, 501, "NotImplemented")
		return true
	}
	put(t, s, "a", []byte("a"))
	put(t, s, "b", content(1, largeSize))
	wantError(t, s.Put(t.Context(), "a", strings.NewReader("b"), 1, Options{}), syscall.EEXIST)
}

// TestS3Cold: an object in a cold storage class is asked for, awaited and read.
func TestS3Cold(t *testing.T) {
	f := newFakeS3(t)
	s := f.open(t, "&class=DEEP_ARCHIVE")
	put(t, s, Marker, []byte("m"))
	put(t, s, "a", []byte("a"))
	check := func(cold bool) {
		t.Helper()
		info, err := s.Stat(t.Context(), "a", Options{})
		if err != nil || info.Cold != cold {
			t.Errorf("%+v, %v", info, err)
		}
		_, err = s.Open(t.Context(), "a", 0, -1, Options{})
		if errors.Is(err, ErrCold) != cold || errors.Is(err, syscall.EAGAIN) != cold {
			t.Error(err)
		}
	}
	check(true)
	for range 2 {
		if err := s.Warm(t.Context(), "a", Options{}); err != nil {
			t.Error(err)
		}
	}
	if n := f.count("POST restore"); n != 1 {
		t.Errorf("the object was asked for %d times", n)
	}
	check(true)
	f.mu.Lock()
	f.objects["a/prefix/a"].restore = `ongoing-request="false", expiry-date="Fri, 21 Dec 2040 00:00:00 GMT"`
	f.mu.Unlock()
	check(false)
	if got := get(t, s, Marker, 0, -1); string(got) != "m" {
		t.Errorf("the marker is %q", got)
	}
}

// TestS3Leftovers: uploads of killed writers are removed when no part came for a day.
func TestS3Leftovers(t *testing.T) {
	f := newFakeS3(t)
	old := time.Now().Add(-2 * idleTime)
	f.uploads["old"] = &fakeUpload{key: "a/prefix/objects/x", initiated: old}
	f.uploads["new"] = &fakeUpload{key: "a/prefix/objects/x", initiated: time.Now()}
	f.uploads["undated"] = &fakeUpload{key: "a/prefix/objects/x"} // as SeaweedFS lists it
	put(t, f.open(t, ""), Marker, nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.uploads["old"] != nil || f.uploads["new"] == nil || f.uploads["undated"] == nil {
		t.Errorf("%v are left", slices.Sorted(maps.Keys(f.uploads)))
	}
}

// TestS3Vanished: a bucket or prefix that vanished is no archive without objects.
func TestS3Vanished(t *testing.T) {
	f, s := newMarked(t)
	put(t, s, "a", []byte("a"))
	f.mu.Lock()
	clear(f.objects)
	f.mu.Unlock()
	_, err := s.Stat(t.Context(), "a", Options{})
	wantError(t, err, ErrNoMarker)
	_, err = s.Open(t.Context(), "a", 0, -1, Options{})
	wantError(t, err, ErrNoMarker)
	wantError(t, s.Put(t.Context(), "b", strings.NewReader("b"), 1, Options{}), ErrNoMarker)
}

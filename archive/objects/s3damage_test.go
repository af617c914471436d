// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestS3UnreadableObjectIsNoBusyServer(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		put(t, s, "a", content(1, 100))
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodHead {
				w.Header().Set("X-Minio-Error-Code", "SlowDownRead")
			}
			refuse(w, http.StatusServiceUnavailable, "SlowDownRead")
			return true
		}
		f.count("GET")
		_, statErr := s.Stat(t.Context(), "a", Options{})
		heads := f.count("HEAD")
		_, openErr := s.Open(t.Context(), "a", 0, -1, Options{})
		for _, err := range []error{statErr, openErr} {
			// The drives may come back, so the object is not lost either.
			if err == nil || errors.Is(err, ErrBusy) || errors.Is(err, syscall.EIO) {
				t.Errorf("the error is %v", err)
			}
		}
		if gets := f.count("GET"); heads != maxAttempts || gets != maxAttempts {
			t.Errorf("the object has cost %d and %d requests", heads, gets)
		}
	})
}

func TestS3AnswersThatEndAtOneByteAreDamage(t *testing.T) {
	const size = 1000
	for name, c := range map[string]struct {
		delay time.Duration
		end   func(start int) int
		hangs bool
		want  error
	}{
		"rot":          {end: func(int) int { return 300 }, want: syscall.EIO},
		"slow server":  {delay: 3 * time.Second, end: func(int) int { return 300 }, want: syscall.EIO},
		"bad link":     {end: func(start int) int { return start + 10 }},
		"silent route": {end: func(int) int { return 300 }, hangs: true, want: errSilent},
	} {
		inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
			b := content(1, size)
			put(t, s, "a", b)
			f.before = func(w http.ResponseWriter, r *http.Request) bool {
				if !strings.HasSuffix(r.URL.Path, "/a") {
					return false
				}
				start := 0
				fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &start)
				time.Sleep(c.delay)
				w.Header().Set("Content-Length", fmt.Sprint(size-start))
				w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, size-1, size))
				w.WriteHeader(http.StatusPartialContent)
				w.Write(b[start:c.end(start)])
				w.(http.Flusher).Flush()
				if c.hangs {
					<-r.Context().Done()
				}
				panic(http.ErrAbortHandler)
			}
			r, err := s.Open(t.Context(), "a", 0, size, Options{})
			mustDo(t, err)
			defer r.Close()
			if _, err := io.ReadFull(r, make([]byte, size)); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		})
	}
}

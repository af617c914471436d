// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"scoutfs/base/syncs"
)

// check is a part of the suite.
type check struct {
	name        string
	try         func(*trial, Store)
	needsMarker bool
}

// trial is one run of a check. It stands in for testing.T, which the program does not link.
type trial struct {
	ctx      context.Context
	wait     time.Duration // how long a check waits for a cold object
	isUnread bool          // a cold object was not read back
	warning  error         // a flaw with which the archiver still works

	mu   sync.Mutex // the body of a Put may fail on another goroutine
	errs []error
}

func (c check) run(ctx context.Context, s Store, wait time.Duration) *trial {
	t := &trial{ctx: ctx, wait: wait}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if c.needsMarker {
			t.put(s, Marker, []byte("test"))
		}
		c.try(t, s)
	}()
	<-done
	return t
}

// withOddKeys runs steps with keys that the archiver never uses. A site cannot correct its S3
// server as it can its program, so a bucket gets only a warning.
func (t *trial) withOddKeys(s Store, try func(*trial, Store)) {
	if bucketOf(s) == nil {
		try(t, s)
	} else if errs := (check{try: try}).run(t.ctx, s, t.wait).errs; len(errs) > 0 {
		t.warning = fmt.Errorf("the server fails with a key that the archiver never uses: %w", errs[0])
	}
}

func (t *trial) failf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.errs = append(t.errs, fmt.Errorf(format, args...))
}

// must stops the check if there is an error.
func (t *trial) must(err error) {
	if err != nil {
		t.failf("%w", err)
		runtime.Goexit()
	}
}

func (t *trial) want(err, want error) {
	switch {
	case errors.Is(err, want):
	case want == nil:
		t.failf("%w", err)
	case err == nil:
		t.failf("a call succeeded instead of failing with %q", want)
	default:
		t.failf("%w; the error should be %q", err, want)
	}
}

func (t *trial) put(s Store, key string, b []byte) {
	t.must(s.Put(t.ctx, key, bytes.NewReader(b), int64(len(b)), Options{}))
}

func (t *trial) get(s Store, key string, off, n int64) []byte {
	r, err := s.Open(t.ctx, key, off, n, Options{})
	t.must(err)
	defer r.Close()
	b, err := io.ReadAll(r)
	t.must(err)
	return b
}

func (t *trial) listed(s Store, prefix string) (keys []string) {
	for info, err := range s.List(t.ctx, prefix, Options{}) {
		t.must(err)
		keys = append(keys, info.Key)
	}
	return keys
}

// awaitWarm asks for an object if that is cold, and reports whether it can be read in time.
func (t *trial) awaitWarm(s Store, key string) bool {
	for start := time.Now(); ; {
		r, err := s.Open(t.ctx, key, 0, 1, Options{})
		if !errors.Is(err, ErrCold) {
			t.must(err)
			r.Close()
			return true
		}
		t.must(s.Warm(t.ctx, key, Options{}))
		waited := time.Since(start)
		if waited >= t.wait {
			t.isUnread = true
			if t.wait > 0 {
				t.failf("an object is still cold after %v: wait longer, or check that the store fetches it", t.wait)
			}
			return false
		}
		syncs.Sleep(t.ctx, min(waited/2, time.Minute))
	}
}

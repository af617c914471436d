// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
)

// withWriteback replaces the wait for the disk.
func withWriteback(t *testing.T, await func() error) {
	old := awaitRange
	awaitRange = func(*os.File, int64, int64) error { return await() }
	t.Cleanup(func() { awaitRange = old })
}

// TestDirSlowLink: the flush of an object may take longer than stallTime, if its chunks do not.
func TestDirSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := openTemp(t)
		put(t, s, Marker, nil)
		waits := 0
		withWriteback(t, func() error { waits++; time.Sleep(stallTime / 2); return nil })
		err := s.Put(watched(t, stallTime), "a", bytes.NewReader(make([]byte, 3*chunkSize+1)), -1, Options{})
		if err != nil || waits != 4 {
			t.Errorf("%v after %d waits for 4 chunks", err, waits)
		}
	})
}

// TestDirSlowBody: the time that the body takes is not held against the disk.
func TestDirSlowBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, chunks := newSession(), 0
		defer s.end(func() {})
		body := container.ReaderFunc(func(b []byte) (int, error) {
			time.Sleep(2 * stallTime)
			if chunks++; chunks == 30 {
				return 0, io.EOF
			}
			return len(b), nil
		})
		if err := copyChunks(t.Context(), s, func([]byte) error { return nil }, body); err != nil {
			t.Error(err)
		}
	})
}

// TestSessionCleanupHangs: the end of the context also ends the wait for a close that hangs.
func TestSessionCleanupHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, hang, began := newSession(), make(chan struct{}), time.Now()
		defer close(hang)
		err := s.do(ctx, func() error { return nil })
		s.end(func() { <-hang })
		if err != nil || time.Since(began) != time.Second+cleanupTime {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// TestDirFull: a Put that finds no room says so, and neither its own file nor a leftover stays.
func TestDirFull(t *testing.T) {
	dir, s := openTemp(t)
	put(t, s, Marker, nil)
	put(t, s, "old", nil)
	leave := func() {
		if err := os.WriteFile(filepath.Join(dir, tmpDir, bootID()+".killed"), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantClean := func() {
		t.Helper()
		if names := unfinished(t, dir); len(names) != 0 {
			t.Errorf("%q are left", names)
		}
	}
	leave()
	wantError(t, s.Put(t.Context(), "a", strings.NewReader(""), 1<<62, Options{}), syscall.ENOSPC)
	wantClean()
	for _, errno := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		withWriteback(t, func() error { leave(); return errno }) // a file server refuses this late
		wantError(t, s.Put(t.Context(), "a", strings.NewReader("a"), -1, Options{}), errno)
		if err := s.Delete(t.Context(), "old", Options{}); err != nil {
			t.Error(err)
		}
		wantClean()
	}
	if got := listed(t, s, ""); len(got) != 1 {
		t.Errorf("%q are there", got)
	}
}

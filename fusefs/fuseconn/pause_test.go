// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// A pause that is undone after any of its steps loses no request, and a frozen connection serves
// none.
func TestPauseIsUndone(t *testing.T) {
	overBoth(t, testPauseIsUndone)
	t.Run("old kernel", func(t *testing.T) {
		defer fuseconn.SetOwnPagesMinor(fuseconn.SetOwnPagesMinor(1000))
		overBoth(t, testPauseIsUndone)
	})
}

func testPauseIsUndone(t *testing.T, over fuseconn.Transport) {
	fs := &oneFile{}
	dir, c, served := mount(t, fs, over)
	fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var writers sync.WaitGroup
	var stop atomic.Bool
	var written atomic.Int64
	for range 4 {
		writers.Go(func() {
			for !stop.Load() {
				if _, err := unix.Write(fd, []byte{1}); err != nil {
					t.Errorf("write: %v", err)
					return
				}
				written.Add(1)
			}
		})
	}
	size := func() int {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		return len(fs.data)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for round := range testenv.Size(30, 6) {
		before := size()
		testenv.Await(t, "writes continue", func() bool { return size() > before && c.CanPause() == nil })
		if err := c.Hold(); err != nil {
			t.Fatal(err)
		}
		if round%3 > 0 {
			err = c.Drain(ctx, func() error { return nil })
		}
		if round%3 > 1 && err == nil {
			_, err = c.Freeze(ctx)
			before = size()
			time.Sleep(5 * time.Millisecond)
			if size() != before {
				t.Error("a frozen connection has served a write")
			}
		}
		c.Continue()
		if err != nil {
			t.Errorf("round %d: %v", round, err)
			break
		}
	}
	stop.Store(true)
	writers.Wait()
	unix.Close(fd)
	if int64(size()) != written.Load() {
		t.Errorf("the file has %d bytes after %d writes", size(), written.Load())
	}
	unmount(t, c, served, false)
}

// An invalidation that waits for a locked page would block an exec, so no pause may succeed until
// it has ended.
func TestPauseRefusedWhilePageIsLocked(t *testing.T) {
	overBoth(t, func(t *testing.T, over fuseconn.Transport) {
		fs := &oneFile{data: []byte("data"), block: make(chan struct{}), waiting: make(chan struct{}, 1), deaf: true}
		dir, c, served := mount(t, fs, over)
		fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		testenv.Await(t, "a pause is possible", func() bool { return c.CanPause() == nil })
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := unix.Fadvise(fd, 0, 4096, unix.FADV_WILLNEED); err != nil {
				t.Errorf("readahead: %v", err)
			}
		})
		<-fs.waiting
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err = c.Drain(ctx, func() error {
			wg.Go(func() {
				if _, err := c.InvalInode(2, 0, 0); err != nil {
					t.Errorf("invalidation: %v", err)
				}
			})
			testenv.Await(t, "a refusal", func() bool { return errors.Is(c.CanPause(), fuseconn.ErrNotifying) })
			time.AfterFunc(20*time.Millisecond, cancel)
			return unix.EBUSY
		})
		if !errors.Is(err, unix.EBUSY) {
			t.Errorf("the notification hides the earlier reason: %v", err)
		}
		close(fs.block)
		wg.Wait()
		if err := c.CanPause(); err != nil {
			t.Errorf("after the invalidation: %v", err)
		}
		unix.Close(fd)
		unmount(t, c, served, false)
	})
}

// The tokens of the transport wait for no page, so they are no reason to refuse a pause.
func TestPausePossibleWhileTokensAreSent(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	_, c, served := mount(t, &oneFile{}, fuseconn.RingTransport)
	testenv.Await(t, "a pause is possible", func() bool { return c.CanPause() == nil })
	sent := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 2000 && err == nil; i++ {
			err = c.SendToken()
		}
		sent <- err
	}()
	var refused error
	for ; len(sent) == 0 && refused == nil; runtime.Gosched() {
		refused = c.CanPause()
	}
	if err := errors.Join(refused, <-sent); err != nil {
		t.Error(err)
	}
	unmount(t, c, served, false)
}

// An exec waits for all threads, so no pause may succeed while one of them waits for the mount.
func TestPauseWaitsForLookupOfAnchor(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	_, c, served := mount(t, new(oneFile), fuseconn.RingTransport)
	drain := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return c.Drain(ctx, func() error { return nil })
	}
	holdAfterLookups := func() {
		for c.CanPause() != nil {
			time.Sleep(time.Millisecond)
		}
		if err := c.Hold(); err != nil {
			t.Fatal(err)
		}
	}
	holdAfterLookups()
	endFirst := c.LookUpAnchorAgain()
	for c.Waiting() == 0 {
		time.Sleep(time.Millisecond)
	}
	endFirst()
	if drain(100*time.Millisecond) == nil {
		t.Error("the connection is at rest while a thread waits for a request that is held")
	}
	c.Continue()
	holdAfterLookups()
	if err := drain(time.Minute); err != nil {
		t.Errorf("after the lookup: %v", err)
	}
	c.Continue()
	if err := c.Unmount(false, false); err != nil {
		t.Error(err)
	}
	<-served
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// sizeRequest is a system call that makes the kernel ask for the size of a file.
type sizeRequest struct {
	name string // of the FUSE request that it causes
	ask  func(path string, fd int) error
}

var sizeRequests = []sizeRequest{
	{"GETATTR", func(_ string, fd int) error { return unix.Fstat(fd, new(unix.Stat_t)) }},
	{"STATX", func(_ string, fd int) error {
		return unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, new(unix.Statx_t))
	}},
	{"LOOKUP", func(path string, _ int) error { // the kernel trusts no cached name that it is to create
		if err := unix.Mkdir(path, 0o755); err != unix.EEXIST {
			return err
		}
		return nil
	}},
	{"READDIRPLUS", func(path string, _ int) error {
		_, err := os.ReadDir(filepath.Dir(path))
		return err
	}},
}

// TestFollowAppends: programs that follow a log as tail -f does read exactly what was appended, by
// whichever request the kernel learns the new size.
func TestFollowAppends(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, r := range sizeRequests {
		t.Run(r.name, func(t *testing.T) {
			path := v.On(r.name)
			if KernelBefore(5, 14) { // cached readers get zeros there
				openLog(t, path, os.O_CREATE|os.O_WRONLY|os.O_APPEND)
			}
			readers := openReaders(t, path) // before the writer, so that they use the page cache
			w := openLog(t, path, os.O_WRONLY|os.O_APPEND)
			Within(t, []*Volume{v}, Limit, func() { followAppends(t, w, readers, r.ask) })
		})
	}
}

// Programs that open a log after its writer use no pages, so no delay can give them zeros.
func TestFollowAppendsWithoutPages(t *testing.T) {
	v := NewVolume(t).Mount()
	w := openLog(t, v.On("log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND)
	readers := openReaders(t, w.Name())
	Within(t, []*Volume{v}, Limit, func() { followAppends(t, w, readers, sizeRequests[0].ask) })
	expectNoPages(t, w)
}

// The next daemon learns from an append that an open file is a log.
func TestLogAfterUpgrade(t *testing.T) {
	v := NewVolume(t).Mount()
	w := openLog(t, v.On("log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND)
	_, err := v.Upgrade()
	NoError(t, "upgrade", err)
	_, err = w.WriteString("a line")
	NoError(t, "append", err)
	if got, err := os.ReadFile(w.Name()); string(got) != "a line" {
		t.Errorf("read %q: %v", got, err)
	}
	expectNoPages(t, w)
}

func expectNoPages(t *testing.T, w *os.File) {
	t.Helper()
	if KernelBefore(6, 6) {
		return
	}
	var pages unix.Cachestat_t
	NoError(t, "cachestat", unix.Cachestat(uint(w.Fd()), &unix.CachestatRange{}, &pages, 0))
	if pages.Cache > 0 {
		t.Errorf("the kernel has %d pages of the log", pages.Cache)
	}
}

func openReaders(t *testing.T, path string) (readers []*os.File) {
	for range 3 {
		readers = append(readers, openLog(t, path, os.O_CREATE|os.O_RDONLY))
	}
	return readers
}

func followAppends(t *testing.T, w *os.File, readers []*os.File, ask func(path string, fd int) error) {
	const records = 600
	var want []byte
	for i := range records {
		want = append(want, record(0, 0, i)...)
	}
	var written atomic.Bool
	var wg sync.WaitGroup
	for _, r := range readers {
		wg.Go(func() {
			var got []byte
			buf := make([]byte, 64<<10)
			for n, last := 0, false; n > 0 || !last; {
				last = written.Load()
				if !NoError(t, "ask for the size", ask(r.Name(), int(r.Fd()))) {
					return
				}
				n, _ = r.Read(buf)
				got = append(got, buf[:n]...)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("read %d bytes of %d; they differ from byte %d on, and %d are zeros",
					len(got), len(want), differ(got, want), bytes.Count(got, []byte{0}))
			}
		})
	}
	for i := range records {
		_, err := w.Write(record(0, 0, i))
		NoError(t, "append", err)
		if i%4 == 0 {
			time.Sleep(100 * time.Microsecond) // the readers catch up
		}
	}
	written.Store(true)
	wg.Wait()
}

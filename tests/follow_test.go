// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
	v := newVolume(t).mount()
	for _, r := range sizeRequests {
		t.Run(r.name, func(t *testing.T) {
			within(t, []*volume{v}, limit, func() { followAppends(t, v.on(r.name), r.ask) })
		})
	}
}

func followAppends(t *testing.T, path string, ask func(path string, fd int) error) {
	const readers, records = 3, 600
	var want []byte
	for i := range records {
		want = append(want, record(0, 0, i)...)
	}
	w, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if !noError(t, "create", err) {
		return
	}
	defer w.Close()
	var written atomic.Bool
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			r, err := os.Open(path)
			if !noError(t, "open", err) {
				return
			}
			defer r.Close()
			var got []byte
			buf := make([]byte, 64<<10)
			for n, last := 0, false; n > 0 || !last; {
				last = written.Load()
				if !noError(t, "ask for the size", ask(path, int(r.Fd()))) {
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
		noError(t, "append", err)
		if i%4 == 0 {
			time.Sleep(100 * time.Microsecond) // the readers catch up
		}
	}
	written.Store(true)
	wg.Wait()
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// The coherence checker counts what programs on the mounts of a volume see, and a single file
// would never show them. A writer publishes in memory what it has finished. A reader takes that
// figure before its call, so the call has to see at least as much.

// Kinds of violations.
const (
	failedCall  = "a call failed"
	falseZeros  = "zeros that the file never had"
	racingZeros = "zeros while the size changes"
	wrongBytes  = "wrong bytes"
	oldSize     = "an old size"
	oldData     = "old data"
	oldName     = "an old name"
	oldListing  = "an old listing"
	busError    = "SIGBUS inside of the file"
)

// checker is one run of a workload on one file.
type checker struct {
	dirs    []string // three places of one directory
	name    string
	lends   bool // the mounts have zero copy
	planted bool // each writer publishes a last change that it does not make, or makes wrongly

	writers []func(wrong bool)
	readers []func()
	atEnd   []func()
	early   [3]int // for the first reader of each place: opened before an appender, to use the page cache

	reads, writes atomic.Int64
	sized         atomic.Int64 // reads of a file whose size keeps changing
	overlapping   atomic.Int64 // those of them that ran during a change

	mu    sync.Mutex
	found map[string]int
	first map[string]string
}

// run repeats the steps of all writers and readers for some time, and until each writer has made
// some changes. Each reader also takes a step after the last write.
func (c *checker) run(least time.Duration, writes int) {
	end := time.Now().Add(least)
	var writers, readers sync.WaitGroup
	var written atomic.Bool
	for _, step := range c.writers {
		writers.Go(func() {
			for n := 0; n < writes || time.Now().Before(end); n++ {
				step(false)
				c.writes.Add(1)
				time.Sleep(rand.N(2 * time.Millisecond))
			}
			step(c.planted)
		})
	}
	for _, step := range c.readers {
		readers.Go(func() {
			for last := false; !last; c.reads.Add(1) {
				last = written.Load()
				step()
				if rand.N(4) == 0 { // a thread that wakes up takes the CPU from another one at any point
					pause := unix.NsecToTimespec(rand.Int64N(200_000))
					_ = unix.Nanosleep(&pause, nil)
				}
			}
		})
	}
	writers.Wait()
	written.Store(true)
	readers.Wait()
	for _, undo := range c.atEnd {
		undo()
	}
	c.ok("remove", os.RemoveAll(c.path(0)))
}

func (c *checker) violation(kind, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil {
		c.found, c.first = map[string]int{}, map[string]string{}
	}
	if c.found[kind]++; c.found[kind] == 1 {
		c.first[kind] = fmt.Sprintf(format, args...)
	}
}

func (c *checker) ok(what string, err error) bool {
	if err != nil {
		c.violation(failedCall, "%s: %v", what, err)
	}
	return err == nil
}

func (c *checker) path(m int) string { return filepath.Join(c.dirs[m%len(c.dirs)], c.name) }

// closeAtEnd returns the descriptor of a call that has opened it.
func (c *checker) closeAtEnd(fd int, err error) int {
	if c.ok("open", err) {
		c.atEnd = append(c.atEnd, func() { c.ok("close", unix.Close(fd)) })
	}
	return fd
}

// open returns the descriptor that has created the file only with O_EXCL, since the writes of that
// one may bypass the page cache.
func (c *checker) open(m, flags int) int {
	if flags&unix.O_EXCL == 0 {
		c.ok("create", WithFile(c.path(m), unix.O_CREAT|unix.O_RDONLY, func(int) error { return nil }))
	}
	switch fd := c.early[m]; {
	case fd > 0 && flags == unix.O_RDONLY:
		c.early[m] = 0
		return fd
	case flags&unix.O_APPEND != 0 && !KernelBefore(5, 16):
		c.early[m] = c.open(m, unix.O_RDONLY)
	}
	var st unix.Stat_t
	if c.lends && flags == unix.O_RDONLY && c.ok("stat", unix.Stat(c.path(m), &st)) {
		c.resize(1 << 20) // only the handle of a large file gets zero copy
		defer c.resize(st.Size)
	}
	return c.closeAtEnd(unix.Open(c.path(m), flags|unix.O_CREAT|unix.O_CLOEXEC, 0o644))
}

// resize sets the size of the file, and has each mount see it.
func (c *checker) resize(size int64) {
	c.ok("truncate", unix.Truncate(c.path(0), size))
	for m := range c.dirs {
		c.ok("stat", unix.Stat(c.path(m), new(unix.Stat_t)))
	}
}

// memory copies to and from mappings by system calls. A bus error is EFAULT there, and a goroutine
// that waits in a page fault of its own would stop the Go runtime.
type memory int

func (c *checker) memory() memory {
	return memory(c.closeAtEnd(unix.MemfdCreate("copy", unix.MFD_CLOEXEC)))
}

func (m memory) copy(to, from []byte) error {
	_, err := unix.Pwrite(int(m), from, 0)
	if err == nil {
		_, err = unix.Pread(int(m), to, 0)
	}
	return err
}

// read is pread of a file that never has a zero. After zeros it returns false.
func (c *checker) read(m, fd int, buf []byte, off int64, changed func() bool) (n int, ok bool) {
	n, err := unix.Pread(fd, buf, off)
	if !c.ok("read", err) {
		return 0, false
	}
	c.sized.Add(1)
	if changed() {
		c.overlapping.Add(1)
	}
	at := bytes.IndexByte(buf[:n], 0)
	if at < 0 {
		return n, true
	}
	kind := falseZeros
	if changed() && !bytes.Contains(buf[:n], make([]byte, PageSize)) { // the race shows only the end of a page
		kind = racingZeros
	}
	c.violation(kind, "mount %d: %d zeros from %d, in %d bytes at %d",
		m, bytes.Count(buf[:n], []byte{0}), off+int64(at), n, off)
	return n, false
}

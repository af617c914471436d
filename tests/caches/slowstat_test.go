// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// A thread that takes a new size from a reply clears the cached page behind that size. However long
// it needs for that, it must not clear what was appended meanwhile.

// slowLog is a file for which the kernel needs milliseconds to take a size from a reply.
type slowLog struct {
	writer, reader *os.File
	want           []byte
}

// newSlowLog maps the file many times behind its end. The kernel visits all these mappings between
// setting the size and clearing the page.
func newSlowLog(t *testing.T, path string) *slowLog {
	l := newLog(t, path)
	l.mapOften(t, 1<<30, 0)
	return l
}

// newLog opens the reader first, so that it uses the page cache.
func newLog(t *testing.T, path string) *slowLog {
	reader := openLog(t, path, os.O_CREATE|os.O_RDONLY)
	return &slowLog{writer: openLog(t, path, os.O_WRONLY|os.O_APPEND), reader: reader}
}

func (l *slowLog) mapOften(t *testing.T, off int64, flags int) {
	for range 20000 / int(Slowness) {
		m, err := unix.Mmap(int(l.reader.Fd()), off, 4096, unix.PROT_READ, unix.MAP_PRIVATE|flags)
		if !NoError(t, "mmap", err) {
			return
		}
		t.Cleanup(func() { unix.Munmap(m) })
	}
}

func openLog(t *testing.T, path string, flags int) *os.File {
	f, err := os.OpenFile(path, flags, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func (l *slowLog) add(t *testing.T, through *os.File) {
	next := record(0, 0, len(l.want))
	_, err := through.Write(next)
	NoError(t, "append", err)
	l.want = append(l.want, next...)
}

func (l *slowLog) ask(t *testing.T, r sizeRequest) bool {
	return NoError(t, "ask for the size", r.ask(l.reader.Name(), int(l.reader.Fd())))
}

func (l *slowLog) read() []byte {
	got := make([]byte, len(l.want))
	n, _ := l.reader.ReadAt(got, 0)
	return got[:n]
}

func (l *slowLog) check(t *testing.T) {
	if got := l.read(); !bytes.Equal(got, l.want) {
		t.Errorf("read %d bytes of %d, and %d are zeros", len(got), len(l.want), bytes.Count(got, []byte{0}))
	}
}

// withEachSizeRequest runs a subtest for each way in which a reply can bring a size.
func withEachSizeRequest(t *testing.T, nodes []*Volume, test func(*testing.T, sizeRequest)) {
	behindEnd := sizeRequest{"GETATTR-of-read", func(_ string, fd int) error {
		_, err := unix.Pread(fd, make([]byte, 1), 1<<30)
		return err
	}}
	for _, r := range append(slices.Clone(sizeRequests), behindEnd) {
		t.Run(r.name, func(t *testing.T) { Within(t, nodes, Limit, func() { test(t, r) }) })
	}
}

// appendBesideStats appends and reads, while two other threads ask for the size.
func (l *slowLog) appendBesideStats(t *testing.T, r sizeRequest) {
	for range 2 {
		defer keepDoing(func() bool { return l.ask(t, r) })()
	}
	for i := 0; i < 200 && !t.Failed(); i++ {
		l.add(t, l.writer)
		l.check(t)
		time.Sleep(time.Millisecond)
		l.check(t)
	}
}

// keepDoing repeats a step in the background, until it fails or stop is called.
func keepDoing(step func() bool) (stop func()) {
	var stopped atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !stopped.Load() && step() {
		}
	})
	return func() {
		stopped.Store(true)
		wg.Wait()
	}
}

// TestSlowStat: the reply overtakes the thread whose append gave the file that size.
func TestSlowStat(t *testing.T) {
	v := NewVolume(t).Mount()
	withEachSizeRequest(t, []*Volume{v}, newSlowLog(t, v.On("log")).appendBesideStats)
}

// TestSlowStatOfTwoLogs: another file grows meanwhile, whose inode number has almost the same hash.
func TestSlowStatOfTwoLogs(t *testing.T) {
	v := NewVolume(t).Mount()
	l := newSlowLog(t, v.On("log"))
	v.Sh("touch $(seq 2584)") // a Fibonacci number
	other := openLog(t, v.On("2584"), os.O_WRONLY|os.O_APPEND)
	Within(t, []*Volume{v}, Limit, func() {
		defer keepDoing(func() bool {
			_, err := other.WriteString("line\n")
			return NoError(t, "append", err)
		})()
		l.appendBesideStats(t, sizeRequests[0])
	})
}

// TestSlowStatAfterOtherMount: the reply has a size that another mount gave the file.
func TestSlowStatAfterOtherMount(t *testing.T) {
	nodes := NewCluster(t, 2)
	l := newSlowLog(t, nodes[0].On("log"))
	near := openLog(t, nodes[0].On("near"), os.O_CREATE|os.O_WRONLY) // it shares the lock of the log
	far := openLog(t, nodes[1].On("log"), os.O_WRONLY|os.O_APPEND)
	rounds := 10
	if Emulated { // there each takes a second
		rounds = 4
	}
	appendDuringStat := func(t *testing.T, r sizeRequest, round int) {
		NoError(t, "take the lock", near.Truncate(0))
		var wg sync.WaitGroup
		wg.Go(func() { l.ask(t, r) })
		time.Sleep(time.Duration(round) * 100 * time.Microsecond * Slowness)
		l.add(t, l.writer)
		l.read()
		wg.Wait()
	}
	t.Run("append", func(t *testing.T) {
		withEachSizeRequest(t, nodes, func(t *testing.T, r sizeRequest) {
			for round := 0; round < rounds && !t.Failed(); round++ {
				l.add(t, far)
				appendDuringStat(t, r, round)
				l.check(t)
			}
		})
	})
	t.Run("cut", func(t *testing.T) {
		withEachSizeRequest(t, nodes, func(t *testing.T, r sizeRequest) {
			for round := 0; round < rounds && bytes.Equal(l.read(), l.want); round++ {
				l.add(t, l.writer)
				l.want = l.want[:len(l.want)-10]
				NoError(t, "truncate", far.Truncate(int64(len(l.want))))
				appendDuringStat(t, r, round)
			}
			testenv.Await(t, "the drop of the cleared page", func() bool { return bytes.Equal(l.read(), l.want) })
		})
	})
}

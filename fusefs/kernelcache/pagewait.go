// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"math"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// The kernel reads a page of offline data ahead, or because a thread needs it, and the request does
// not tell which. If it reads ahead, no thread gets the error or can interrupt the request: it
// would wait forever after the thread was killed, and would make the archive stage data that no
// program reads. So such a read has to fail. A read that a thread waits for must not fail: the
// program would get the error. The state of the thread tells them apart.

const pageSize = format.SmallSize // see coherence.CheckPageSize

// byteRange is the bytes [from, to) of a file.
type byteRange struct{ from, to int64 }

// pageWait is a read of a page and the thread that may wait for it.
type pageWait struct {
	inodes *coherence.Cache
	unique uint64
	tid    int32
	ino    format.Ino
	off    int64
}

// threadState is what a thread does that may wait for a read.
type threadState int

const (
	threadRuns      threadState = iota // perhaps it has only just sent the request
	threadWaits                        // it waits for the reply to a request
	threadElsewhere                    // it does not wait for the read
)

// state returns whether the thread may wait for this page. It does not if it waits for no request,
// or for another page: that one is being read too, and the thread's system call reads it first.
func (w *pageWait) state() threadState {
	if state := requestState(w.tid); state != threadWaits {
		return state
	}
	s, err := procfs.CurrentCall(w.tid)
	if err != nil || !readsFile(&s) {
		return threadWaits // a page fault, or the thread has continued
	}
	ino, x, ok := readRange(&s, w.tid)
	if !ok {
		return threadWaits
	}
	if ino == w.ino && w.off+pageSize > x.from && w.off < x.to {
		x.to = w.off
	}
	// The descriptor alone proves nothing: another thread may have closed it and opened another
	// file with its number.
	if w.inodes.IsReading(ino, w.tid, x.from, x.to) {
		return threadElsewhere
	}
	return threadWaits
}

// isReadAhead reports whether the read may fail although its thread was not found elsewhere. A
// thread sends nothing while it waits for a reply, so it can only wait for its last read. A
// background request may get its number late, so an earlier read of a thread that seems to wait is
// spared until waitedLong.
func (w *pageWait) isReadAhead(state threadState, waitedLong bool) bool {
	if where, _ := procfs.WaitChannel(w.tid); strings.Contains(where, "get_req") {
		return true // the thread waits for room for its next request
	}
	return (state == threadRuns || waitedLong) && w.inodes.HasLaterRead(w.ino, w.tid, w.unique)
}

// requestState returns whether a thread waits for the reply to a FUSE request.
func requestState(tid int32) threadState {
	const unknown = "0"
	where, err := procfs.WaitChannel(tid)
	if where == unknown {
		if procfs.IsRunnable(tid) {
			return threadRuns
		}
		// From Linux 6.12 on a thread that sleeps may stay in the run queue of a busy CPU, and has
		// no wait channel there. The question for its system call returns when it has left the
		// queue.
		_, _ = procfs.CurrentCall(tid)
		if where, err = procfs.WaitChannel(tid); where == unknown && procfs.IsRunnable(tid) {
			return threadRuns
		}
	}
	if err != nil || where == unknown || strings.Contains(where, "fuse") || strings.Contains(where, "request_wait") {
		return threadWaits
	}
	return threadElsewhere
}

// readsFile reports whether a system call reads from a file.
func readsFile(s *procfs.SystemCall) bool {
	switch s.Nr {
	case unix.SYS_READ, unix.SYS_PREAD64, unix.SYS_READV, unix.SYS_PREADV, unix.SYS_PREADV2,
		unix.SYS_SENDFILE, unix.SYS_SPLICE, unix.SYS_COPY_FILE_RANGE, unix.SYS_READAHEAD, unix.SYS_FADVISE64:
		return true
	}
	return false
}

// readRange returns what a system call of a thread reads. ok is false if that is not known.
func readRange(s *procfs.SystemCall, tid int32) (ino format.Ino, x byteRange, ok bool) {
	f, err := procfs.OpenFile(tid, s.Args[0])
	n := int64(min(s.Args[2], math.MaxInt32))
	switch {
	case err != nil:
	case s.Nr == unix.SYS_READ:
		return format.Ino(f.Ino), byteRange{f.Pos, f.Pos + n}, true
	case s.Nr == unix.SYS_PREAD64:
		from := int64(s.Args[3])
		return format.Ino(f.Ino), byteRange{from, from + n}, true
	}
	return 0, x, false
}

// isInRead reports whether the thread of a READ waits in a system call that reads a file. After its
// readahead, a thread may never go to sleep.
func isInRead(c *volume.Caller) bool {
	limit := procfs.SleepWait
	if c.Kernel != nil && c.Kernel.Readahead {
		limit = coherence.PagePoll
	}
	s, err := procfs.AwaitCallWithin(c.PID, limit)
	return err == nil && readsFile(&s)
}

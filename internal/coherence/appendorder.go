// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"time"

	"scoutfs/format"
)

// The kernel splits a long append into several WRITEs. It sends those of an asynchronous append
// (libaio, io_uring) all at once, and they arrive in any order. Each goes to the end of the file,
// so each has to wait for the previous one. The kernel has only one append to a file under way at a
// time. Its WRITEs have consecutive offsets, which begin at the size that the kernel knows: the end
// of the last append of this mount, or the size that the kernel was sent since.

// filePos is an offset in a file.
type filePos struct {
	ino format.Ino
	off int64
}

const (
	maxFirstWait = 5 * time.Millisecond   // of a WRITE that may be the first one: other mounts may have appended since
	maxOrderWait = 500 * time.Millisecond // of a WRITE beyond the end of the file
	orderPoll    = 20 * time.Microsecond
)

// awaitPrevious waits until the WRITEs are done that precede an append at off.
func (k *Cache) awaitPrevious(ino format.Ino, off int64, fileSize func() (uint64, error)) {
	at := &k.transfers
	for start := time.Now(); !at.isNextAppend(filePos{ino, off}); k.tasks.Wait(orderPoll, nil, nil) {
		n, err := fileSize()
		waited, size := time.Since(start), int64(n)
		switch {
		case err != nil || size == off:
			return
		case at.hasAppendBefore(filePos{ino, off}):
		case waited > maxOrderWait || size > off && waited > maxFirstWait:
			return
		}
	}
}

func (a *transfers) isNextAppend(p filePos) bool {
	s := a.shard(p.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextAppend == p
}

// setNextAppend records where an append ended from the kernel's point of view.
func (a *transfers) setNextAppend(p filePos) {
	s := a.shard(p.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextAppend = p
}

// hasAppendBefore reports whether an append is being served that precedes p.
func (a *transfers) hasAppendBefore(p filePos) bool {
	s := a.shard(p.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.list, func(t *Transfer) bool { return t.append && t.ino == p.ino && t.off < p.off })
}

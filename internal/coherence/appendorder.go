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
//
// No WRITE says whether it is the first. A later one can have the offset at which the file ends,
// or at which it once ended. So if the kernel may have another size, the daemon looks at that size.

// appendEnd is where the last append to a file has ended from the kernel's point of view.
type appendEnd struct {
	off     int64
	doubted bool // the kernel may have taken a smaller size since
}

// These limit how long a WRITE waits for earlier ones that have not arrived.
const (
	maxFirstWait = 5 * time.Millisecond   // it is probably the first one
	maxDoubtWait = 2 * deliveryTime       // it is the first one if a stat has just overtaken it
	maxOrderWait = 500 * time.Millisecond // it is not the first one
	orderPoll    = 20 * time.Microsecond
)

// NoteSize precedes each reply from which the kernel may take the size of a file.
func (k *Cache) NoteSize(ino format.Ino, size uint64) {
	if int64(size) < k.appendEnds.get(ino).off {
		k.appendEnds.update(ino, func(x appendEnd) appendEnd { return appendEnd{x.off, x.off > 0} })
	}
}

// awaitPrevious waits until the WRITEs are done that precede the append t.
func (k *Cache) awaitPrevious(t *Transfer, fileSize func() (uint64, error)) {
	start, limit := time.Now(), noLimit
	for {
		blocked, follows := t.previous()
		end := k.appendEnds.get(t.ino)
		if follows {
			limit = maxOrderWait
		}
		switch {
		case blocked:
		case t.off == 0 || t.off == end.off && (follows || !end.doubted):
			return
		case limit == noLimit:
			size, err := fileSize()
			if err != nil {
				return
			}
			limit = k.orderWait(t, int64(size), end)
			continue
		case time.Since(start) >= limit:
			return
		}
		k.tasks.Wait(orderPoll, nil, nil)
	}
}

// orderWait returns how long to wait for WRITEs before t, of which none has been seen.
func (k *Cache) orderWait(t *Transfer, size int64, last appendEnd) time.Duration {
	if t.off == size && !k.WasInvalidated(t.ino) {
		return 0
	}
	known, ok := k.kernelSize(t)
	switch {
	case !ok && t.off <= size, ok && t.off < known:
		return maxFirstWait
	case ok && t.off == known:
		return 0
	case t.off != last.off:
		return maxOrderWait
	case t.off == size:
		return maxFirstWait
	}
	return maxDoubtWait
}

// kernelSize returns the size that the kernel has of the file of t.
func (k *Cache) kernelSize(t *Transfer) (size int64, ok bool) {
	file, ok := k.conn.Reopen(t.tid, t.ino)
	if !ok {
		return 0, false
	}
	defer file.Close()
	n, err := file.CachedSize()
	return int64(n), err == nil
}

// precedes reports whether t and x, which are both being served, are parts of one append, and t is
// the earlier one.
func (t *Transfer) precedes(x *Transfer) bool {
	return t.append && x.append && t.ino == x.ino && t.off < x.off
}

// previous reports whether an earlier part of t is being served now, and whether one ever was.
func (t *Transfer) previous() (now, ever bool) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.follows && slices.ContainsFunc(s.list, func(x *Transfer) bool { return x.precedes(t) }), t.follows
}

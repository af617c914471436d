// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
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
	doubted bool  // the kernel may have taken a smaller size since
	stray   int64 // the offset of the part behind one that has failed, or 0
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
		k.appendEnds.update(ino, func(x appendEnd) appendEnd {
			x.doubted = x.off > 0
			return x
		})
	}
}

// Failed precedes the end of a WRITE whose reply is an error or a short count. The kernel ends the
// call's count there, so the later parts of an append must stay out of the file.
func (k *Cache) Failed(t *Transfer) {
	if t.append {
		k.appendEnds.update(t.ino, func(x appendEnd) appendEnd {
			x.stray = t.off + t.n
			return x
		})
	}
}

// awaitPrevious waits until the WRITEs are done that precede the append t. It returns false if one
// of them has failed.
func (k *Cache) awaitPrevious(t *Transfer, fileSize func() (uint64, error)) bool {
	for start, limit := time.Now(), noLimit; ; {
		served, follows := t.previous()
		end := k.appendEnds.get(t.ino)
		if follows {
			limit = maxOrderWait
		}
		switch {
		case served != nil:
			k.tasks.Wait(noLimit, served, nil)
		case follows && t.off == end.stray:
			return false
		case t.off == 0 || t.off == end.off && (follows || !end.doubted):
			return true
		case limit == noLimit:
			size, err := fileSize()
			if err != nil {
				return true // the write meets the error too
			}
			limit = k.orderWait(t, int64(size), end)
		case time.Since(start) >= limit:
			return limit < maxOrderWait || t.off != end.stray
		default:
			k.tasks.Wait(max(orderPoll, time.Since(start)/16), nil, nil)
		}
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

// previous returns a channel that is closed when the nearest earlier part of t ends, or nil if none
// is being served. follows says whether one ever was.
func (t *Transfer) previous() (served <-chan struct{}, follows bool) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	var nearest *Transfer
	for _, x := range s.list {
		if x.precedes(t) && (nearest == nil || nearest.precedes(x)) {
			nearest = x
		}
	}
	if nearest == nil {
		return nil, t.follows
	}
	return nearest.servedLocked(), true
}

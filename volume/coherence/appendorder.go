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

// NoteSize precedes each reply from which the kernel may take the size of a file.
func (k *Cache) NoteSize(ino format.Ino, size uint64) {
	if int64(size) < k.appendEnds.get(ino).off {
		k.appendEnds.update(ino, func(x appendEnd) appendEnd {
			x.doubted = x.off > 0
			return x
		})
	}
}

// refuseLaterParts precedes the end of a WRITE whose reply is an error or a short count. The kernel
// ends the call's count there, so the later parts of an append must stay out of the file.
func (k *Cache) refuseLaterParts(t *Transfer) {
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
	var limit *Limit
	for start := time.Now(); ; {
		served, follows := t.previous()
		end := k.appendEnds.get(t.ino)
		if follows {
			limit = laterPartWait
		}
		switch {
		case served != nil:
			k.tasks.Wait(noLimit, served, nil)
		case follows && t.off == end.stray:
			return false
		case t.off == 0 || t.off == end.off && (follows || !end.doubted):
			return true
		case limit == nil:
			size, err := fileSize()
			if err != nil {
				return true // the write meets the error too
			}
			limit = k.orderWait(t, int64(size), end)
			if limit == nil {
				return true
			}
		case limit.IsOver(start):
			return limit != laterPartWait || t.off != end.stray
		default:
			k.tasks.Wait(max(firstPoll, time.Since(start)/16), nil, nil)
		}
	}
}

// orderWait returns how long to wait for WRITEs before t, of which none has been seen, or nil.
func (k *Cache) orderWait(t *Transfer, size int64, last appendEnd) *Limit {
	if t.off == size && !k.WasInvalidated(t.ino) {
		return nil
	}
	known, ok := k.kernelSize(t.ino, t.tid)
	switch {
	case !ok && t.off <= size, ok && t.off < known:
		return firstPartWait
	case ok && t.off == known:
		return nil
	case t.off != last.off:
		return laterPartWait
	case t.off == size:
		return firstPartWait
	}
	return doubtfulPartWait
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

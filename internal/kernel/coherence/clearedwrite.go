// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"bytes"
	"syscall"
	"time"

	"scoutfs/format"
)

// A buffered WRITE has its data in the kernel's pages until the daemon takes the request, and a
// valid page is not locked meanwhile. So the thread of lateclear.go can clear that data too, and
// the daemon would store zeros. Where that is possible, zeros are compared with the writer's own
// memory. See doc/design/locking.md#writes-that-the-kernel-clears.

const (
	// suspectTime is how long after the last reply with a new size WRITEs are compared. The first
	// one after that is compared too: it may have waited for the same page as the clearing thread.
	suspectTime = 30 * time.Second
	// MaxSourceWait bounds a read of the writer's memory, whose page fault may wait for the WRITE.
	MaxSourceWait = 3 * time.Second
)

// NewEnd is a size in a reply that may differ from the kernel's size.
type NewEnd struct {
	Ino    format.Ino
	size   int64
	thread int32 // that gets the reply; 0 if that is unknown, or more than one
	likely bool  // the sizes are known to differ, and the file is open for writing
}

// newEnds are those of one file.
type newEnds struct {
	tails  byteRange // covers the rest of the page behind each
	last   time.Time
	likely likelyClear

	inherited bool // the daemon before an upgrade may have sent any size, so the next WRITE is compared
}

// likelyClear is the last [NewEnd] that was likely. It ends with a WRITE that began after it, or
// that repeats a refused one.
type likelyClear struct {
	NewEnd
	asked   bool  // BeforeWrite was called since
	asker   int32 // the thread of the last such call
	refused int   // the suspect zeros of the last WRITE that was refused
}

func tailOf(size int64) byteRange { return byteRange{size, min(size|(pageSize-1), maxOffset-1) + 1} }

// MayClear implements [Kernel].
func (k *Cache) MayClear(e NewEnd) {
	k.newEnds.update(e.Ino, func(x newEnds) newEnds {
		x.tails.extend(tailOf(e.size))
		x.last = time.Now()
		if x.likely.size == e.size && x.likely.thread != e.thread {
			e.thread = 0
		}
		if e.likely {
			x.likely = likelyClear{NewEnd: e}
		}
		return x
	})
}

// BeforeWrite is called when the kernel asks for the capabilities of a file. It does so before the
// first buffered write after it has taken attributes, and has not copied the data yet. The earlier
// clears finish now, so they are no reason to refuse that thread's write. They count for other
// threads, since getcap sends the same request, even while a cleared WRITE is on its way.
func (k *Cache) BeforeWrite(ino format.Ino, thread int32) {
	var e NewEnd
	k.newEnds.update(ino, func(x newEnds) newEnds {
		if e = x.likely.NewEnd; e.likely {
			x.likely.asked, x.likely.asker = true, thread
		}
		return x
	})
	if e.likely {
		k.invalidatePages(ino, tailOf(e.size)) // the kernel also ignores a reply that it has not taken yet
		k.awaitOwnStats(ino)
	}
}

// part returns the bytes of a write that lie in x, and their offset in the file.
func (w Write) part(data []byte, x byteRange) ([]byte, int64) {
	from, to := max(w.Off, x.from), min(w.Off+w.N, x.to)
	if from >= to {
		return nil, 0
	}
	return data[from-w.Off : to-w.Off], from
}

// Repair follows [Cache.BeginWrite], and puts the bytes back into data that the kernel has
// cleared. If the data may be cleared and the writer's memory cannot be read, it fails with EINTR.
// The repeated write fails only if it has more zeros, since then the clear has hit that one.
func (k *Cache) Repair(t *Transfer, w Write, data []byte) error {
	if w.Bypass {
		return nil
	}
	x := k.newEnds.get(w.Ino)
	if x.inherited {
		x.tails = byteRange{0, maxOffset}
	} else if x.tails.to == 0 {
		return nil
	}
	suspect, off := w.part(data, x.tails)
	isTrue := bytes.IndexByte(suspect, 0) < 0 || !w.Append && k.compareWithSource(t, off, suspect)
	zeros := x.likely.suspectZeros(w, data)
	refused := !isTrue && zeros > x.likely.refused
	k.newEnds.update(w.Ino, func(now newEnds) newEnds {
		now.inherited = false
		switch {
		case refused:
			now.likely.refused = zeros
		case time.Since(now.last) > suspectTime:
			return newEnds{}
		case now.likely.refused > 0 || now.likely.precedes(w):
			now.likely = likelyClear{}
		}
		return now
	})
	if refused {
		return syscall.EINTR
	}
	return nil
}

// precedes reports whether a write began after the clear. So do all later ones, since the kernel
// makes one buffered write to a file at a time.
func (c likelyClear) precedes(w Write) bool { return c.asked && c.asker == w.Thread }

// suspectZeros counts the zeros of a write where another thread was about to clear the page. Any
// part may be cleared, since that thread can be at work while the data is copied out of the page.
func (c likelyClear) suspectZeros(w Write, data []byte) int {
	if !c.likely || c.precedes(w) || c.thread != 0 && c.thread == w.Thread {
		return 0
	}
	tail, _ := w.part(data, tailOf(c.size))
	return bytes.Count(tail, []byte{0})
}

// compareWithSource corrects the bytes of a write at off, and reports whether they are now those in
// the writer's memory.
func (k *Cache) compareWithSource(t *Transfer, off int64, got []byte) bool {
	thread, ino := t.tid, t.ino
	want, ok, done := make([]byte, len(got)), false, make(chan struct{})
	k.tasks.Go(func() {
		defer close(done)
		ok = k.conn.ReadWritten(thread, ino, off, want)
	})
	k.tasks.Wait(MaxSourceWait, done, nil)
	if !isClosed(done) || !ok {
		return false
	}
	var cleared byteRange
	for i, b := range got {
		if b != want[i] && b != 0 { // the memory is not the source, or has changed since
			return false
		} else if b != want[i] {
			cleared.extend(tailOf(off + int64(i)))
		}
	}
	if cleared.to > 0 {
		copy(got, want)
		t.shard.mu.Lock()
		defer t.shard.mu.Unlock()
		t.readBefore.extend(cleared) // the page has the zeros too
	}
	return true
}

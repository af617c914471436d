// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// When a writing thread continues, the kernel raises its size to the end that the write had when it
// began. If another mount has cut the file since, the file is overlong: that size is too great, and
// the zeros behind the data of a READ would show. Above all that happens to the appends to a log.
//
// So an append that lands before its offset lowers the kernel's size, waits for the daemon's calls
// of stat, records its end, and drops the pages. A READ that ends early then waits until the
// kernel's copy shows that end, and corrects it. No write can raise the size after that without
// another WRITE. See doc/design/locking.md#writes-after-a-truncation-elsewhere.

// lateWrite is a write that is in the file, and whose thread may not have continued yet. The zero
// value stands for none.
type lateWrite struct {
	off, end int64 // as the kernel has them
	isEarly  bool  // it is an append that has landed before off
}

func (t *Transfer) asLateWrite() lateWrite { return lateWrite{t.off, t.off + t.n, t.isEarly} }

// mayWaitFor reports whether the thread may need pages that a READ keeps locked. Some kernels drop
// the pages of an append after its reply, and set the size only then.
func (w lateWrite) mayWaitFor(read *Transfer) bool {
	overlaps := read.from < w.end && w.off < read.to
	return w.end > 0 && (overlaps || !w.isEarly)
}

func (a *transfers) lateWrite(ino format.Ino) (w lateWrite) {
	a.updateWritten(ino, func(f *writtenFile) { w = f.late })
	return w
}

// noteReturn records that the last write of a file has returned, since another call has the inode.
func (a *transfers) noteReturn(ino format.Ino) {
	a.updateWritten(ino, func(f *writtenFile) { f.late = lateWrite{} })
}

// noteReturnOf records that w has returned. Another write may have followed it.
func (a *transfers) noteReturnOf(ino format.Ino, w lateWrite) {
	a.updateWritten(ino, func(f *writtenFile) {
		if f.late == w {
			f.late = lateWrite{}
		}
	})
}

// AppendedEarly follows an append that went to an offset before the one that the kernel had sent.
// The kernel is about to count the data behind its own end. Until then, a right size keeps READs
// away from the pages for which the append may wait. lk is nil if the call has lost its lock.
func (c *Call) AppendedEarly(lk *lock.Lock, ino format.Ino) {
	c.Rules.Refs.doubt(ino)
	c.LowerEnd(lk, ino)
}

// LowerEnd corrects a size that may be too great during a WRITE, as far as the kernel allows that.
// If the WRITE ends with errOldEnd, the repeated call then begins at the right end.
func (c *Call) LowerEnd(lk *lock.Lock, ino format.Ino) {
	if !c.Buffered && lk != nil {
		c.correct(lk, ino, false)
	}
}

// lookAtCopy returns the kernel's copy, and the write that may still raise its size.
func (k *Cache) lookAtCopy(ino format.Ino, file File) (Inode, lateWrite, error) {
	late := k.transfers.lateWrite(ino)
	have, err := file.Cached()
	// A notification may have brought the end of any other write.
	if err == nil && late.isEarly && int64(have.Size) >= late.end {
		k.transfers.noteReturnOf(ino, late)
		late = lateWrite{}
	}
	return have, late, err
}

// askBetweenWrites makes the kernel ask for the size under the inode's lock, in the background.
// Appends without a pause would otherwise count on from the old end for ever.
func (k *Cache) askBetweenWrites(ino format.Ino, file File) {
	late := k.transfers.lateWrite(ino)
	file.Hold()
	k.tasks.Go(func() {
		defer file.Close()
		k.InvalidateInode(ino, false)
		file.StatLocked(func() { k.transfers.noteReturnOf(ino, late) })
	})
}

// forgetOldEnd drops the pages of a file whose append has landed before its offset, and has its
// size corrected after that append.
func (k *Cache) forgetOldEnd(w Write) {
	k.invalidateInode(w.Ino, true)
	if file, ok := k.conn.Open(w.Ino, w.Thread); ok {
		defer file.Close()
		k.askBetweenWrites(w.Ino, file)
	}
}

// AwaitTrueSize follows a READ of pages that has ended early. If it returns true, it has called
// unlock to release the READ's cluster lock, and the caller has to read again, unless
// [Transfer.MustFail] says otherwise.
func (k *Cache) AwaitTrueSize(t *Transfer, unlock func()) (again bool) {
	if !t.takeSawOverlong() {
		return false
	}
	late := k.transfers.lateWrite(t.ino)
	hasGivenWay := late.end > 0 && late == t.blocked
	if hasGivenWay {
		return false
	}
	file, ok := k.conn.Open(t.ino, t.tid)
	if !ok {
		return false
	}
	defer file.Close()
	if t.sizeAsked.IsZero() {
		t.sizeAsked = time.Now()
	}
	unlock()
	t.Asleep(true)
	defer t.startAnew()
	if late.end > 0 {
		k.askBetweenWrites(t.ino, file)
	}
	t.gaveUp = correctWait.IsOver(t.sizeAsked) || !k.awaitReturn(t, file)
	return true
}

// awaitReturn waits until no write can make the size too great, or until t has to give its pages
// to such a write. It reports whether that has happened in time.
func (k *Cache) awaitReturn(t *Transfer, file File) bool {
	for began := time.Now(); ; k.tasks.Wait(kernelPoll, nil, nil) {
		_, late, _ := k.lookAtCopy(t.ino, file) // without the copy, askBetweenWrites ends the wait
		switch {
		case late.end == 0 && !k.transfers.hasStaleBuffered(t.ino):
			return true
		case late.mayWaitFor(t) && appendPause.IsOver(began):
			t.blocked = late
			return true
		case correctWait.IsOver(t.sizeAsked):
			return false
		}
	}
}

// MustFail reports whether t has waited in vain for the true size. An error is better than zeros.
func (t *Transfer) MustFail() bool { return t.gaveUp }

// noteOverlong makes the READs of a thread wait and start again.
func (a *transfers) noteOverlong(ino format.Ino, thread int32) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.ofThreadLocked(thread)
	for _, t := range own {
		if t.isReadOf(ino, thread) {
			t.sawOverlong = true
		}
	}
}

func (t *Transfer) takeSawOverlong() bool {
	t.shard.mu.Lock()
	defer t.shard.mu.Unlock()
	saw := t.sawOverlong
	t.sawOverlong = false
	return saw
}

// startAnew ends the wait of a READ, and makes it like one that has never waited. Otherwise
// [Cache.Grow] would wait for its end, and the READ for the stat that has called Grow.
func (t *Transfer) startAnew() {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	t.waiting, t.waited = false, false
	s.notifyLocked()
}

// forgetWaits does the same for a READ of a thread that has continued and has its data.
func (a *transfers) forgetWaits(ino format.Ino, thread int32) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.ofThreadLocked(thread)
	for _, t := range own {
		if t.isReadOf(ino, thread) && t.waited && !t.waiting {
			t.waited = false
			s.notifyLocked()
		}
	}
}

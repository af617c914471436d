// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"

	"scoutfs/format"
)

// A file is overlong if the kernel's size of it is too great, and writes that bypass the pages keep
// stat from correcting that. This happens when another mount truncates a log: each append makes the
// kernel count on from the old end, whatever size it was told during the append. Any
// write that returns after such a truncation also brings its own end back.
//
// A READ that ends early would show zeros up to that size. So it steps aside for the writes, has
// the kernel ask for the size between two of them, and reads again.
//
// A write may itself be waiting for the pages of that READ: the kernel drops the pages of a write
// before the WRITE, and newer kernels do so again between the reply and setting the size. So a READ
// never takes a pause for the return of a write. It gives its pages up, and the size stays in
// doubt. See doc/design/locking.md#writes-after-a-truncation-elsewhere.

func (k *Cache) markOverlong(ino format.Ino)    { k.overlong.set(ino, true) }
func (k *Cache) isOverlong(ino format.Ino) bool { return k.overlong.get(ino) }

// AwaitTrueSize follows a READ of pages that has ended early. If it returns true, it has called
// unlock to release the READ's cluster lock, and the caller has to read again, unless
// [Transfer.MustFail] says otherwise.
func (k *Cache) AwaitTrueSize(t *Transfer, unlock func()) (again bool) {
	mayWait := t.takeSawOverlong() && !k.blocksLastWrite(t)
	if !mayWait && !k.isOverlong(t.ino) {
		return false
	}
	if t.sizeAsked.IsZero() {
		t.sizeAsked = time.Now()
	} else if correctWait.IsOver(t.sizeAsked) {
		return false
	}
	file, ok := k.conn.Open(t.ino, t.tid)
	if !ok {
		return false
	}
	unlock()
	t.Asleep(true)
	defer t.startAnew()
	if !k.awaitProgress(t) {
		file.Close()
		return true
	}
	// The call itself may wait for the pages of t, so t only waits until no write is under way.
	ino, between := t.ino, make(chan struct{})
	k.tasks.Go(func() {
		defer file.Close()
		locked := sync.OnceFunc(func() {
			k.overlong.set(ino, false)
			k.transfers.noteReturn(ino)
			close(between)
		})
		defer locked()
		k.InvalidateInode(ino, false)
		file.StatLocked(locked)
	})
	k.awaitPause(t, between)
	return true
}

// MustFail reports whether t is readahead for whose pages a write may be waiting. Only readahead
// has several pages. If it fails, the kernel asks for the one page that a program needs.
func (t *Transfer) MustFail() bool { return t.blocksEnd > 0 && t.n > pageSize }

// blocksLastWrite reports whether t has already waited in vain for the last write of its file.
func (k *Cache) blocksLastWrite(t *Transfer) bool {
	return t.blocksEnd > 0 && t.blocksEnd == k.transfers.lastEnd(t.ino)
}

// noteOverlong makes the READs of a thread start again. The mark of the file would not suffice,
// since another READ removes it before the kernel has the true size.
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

// awaitPause waits until between is closed, or until no write has been served for a while. The call
// that has the inode's lock may then be waiting for the pages of t. It does not keep stat from
// lowering the size, but it may raise the size again when it continues.
func (k *Cache) awaitPause(t *Transfer, between <-chan struct{}) {
	for time.Since(t.sizeAsked) < correctWait.Duration {
		reach := k.transfers.reach(t.ino)
		if appendPause.await(k.tasks, between) {
			return
		}
		paused := false
		k.overlong.update(t.ino, func(is bool) bool { // a later WRITE cannot set its mark in between
			_, writing := k.transfers.droppingWrite(t.ino)
			paused = !writing && k.transfers.reach(t.ino) == reach
			return is && !paused
		})
		if paused {
			t.blocksEnd = int64(reach)
			return
		}
	}
}

// awaitProgress reports whether the writes of the file move on in time. Nothing could interrupt a
// wait in the kernel for a write that is stuck.
func (k *Cache) awaitProgress(t *Transfer) bool {
	first, writing := k.transfers.droppingWrite(t.ino)
	for from := first; writing && from == first; from, writing = k.transfers.droppingWrite(t.ino) {
		if time.Since(t.sizeAsked) >= correctWait.Duration {
			return false
		}
		k.tasks.Wait(kernelPoll, nil, nil)
	}
	return true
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

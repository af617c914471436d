// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"

	"scoutfs/format"
)

// A buffered WRITE has its data in the kernel's pages until the daemon takes the request, and a
// valid page is not locked meanwhile. So a stat that lowers the size could clear that data.
//
// But the first write after the kernel has taken any reply with attributes asks for the file's
// capabilities, before it copies its data. A revocation gives the kernel such a reply, and the
// daemon answers the question only when the size is right and its stats have returned. See
// doc/design/locking.md#writes-after-a-truncation-elsewhere.

// maxAskers bounds the threads that a file remembers. getcap asks too, and never writes.
const maxAskers = 64

// clearedPages is what stats have cleared since the last buffered WRITE of a file.
type clearedPages struct {
	tails  byteRange
	askers []int32 // threads whose next write begins after that
}

// noteClear precedes the reply by which a stat lowers the kernel's size.
func (a *transfers) noteClear(own *ownStat, size int64) {
	tail := tailOf(size)
	s := a.shard(own.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	own.lowers = true
	own.size = size
	own.clears = tail
	if f, ok := s.written[own.ino]; ok && tail.to > 0 {
		f.cleared.tails.extend(tail)
		f.cleared.askers = nil
		s.written[own.ino] = f
	}
}

func (a *transfers) isBuffered(ino format.Ino) bool {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.written[ino].buffered
}

// askBeforeWrite makes the next buffered write to a file call [Cache.BeforeWrite]. Its reply
// repeats the kernel's copy, and so clears nothing.
func (k *Cache) askBeforeWrite(ino format.Ino) {
	if !k.transfers.isBuffered(ino) {
		return
	}
	file, ok := k.conn.Open(ino, 0)
	if !ok {
		return
	}
	returned := make(chan struct{})
	k.tasks.Go(func() {
		defer close(returned)
		defer file.Close()
		file.Stat(func(have Inode) (Inode, bool) { return have, true })
	})
	OwnCallWait.await(k.tasks, returned)
}

// BeforeWrite serves a thread that has asked for the capabilities of a file. read reads them, and
// confirm reads the attributes as for the GETATTR of a read.
func (k *Cache) BeforeWrite(ino format.Ino, thread int32, read func(), confirm func() error) error {
	if !k.transfers.isBuffered(ino) {
		read()
		return nil
	}
	if err := confirm(); err != nil { // it takes the write lock, which saves an upgrade
		return err
	}
	read() // it waits for the end of a revocation, so the size may be another one now
	if err := confirm(); err != nil {
		return err
	}
	k.awaitStats(ino, OwnCallWait, anyStat)
	s := k.transfers.shard(ino)
	k.transfers.updateWritten(ino, func(f *writtenFile) {
		if x := &f.cleared; x.tails.to > 0 && !s.isClearingLocked(ino) && !slices.Contains(x.askers, thread) {
			x.askers = append(x.askers[max(0, len(x.askers)-maxAskers):], thread)
		}
	})
	return nil
}

func (s *transferShard) isClearingLocked(ino format.Ino) bool {
	return slices.ContainsFunc(s.stats, func(x *ownStat) bool { return x.ino == ino && isClearing(x) })
}

// clearedBytes returns the bytes that a stat has cleared after a buffered write began. The kernel
// makes one such write at a time, so the next one begins after this one.
func (a *transfers) clearedBytes(w Write) (x byteRange) {
	s := a.shard(w.Ino)
	a.updateWritten(w.Ino, func(f *writtenFile) {
		if !slices.Contains(f.cleared.askers, w.Thread) {
			x = f.cleared.tails
		}
		if !s.isClearingLocked(w.Ino) {
			f.cleared = clearedPages{}
		}
	})
	return x
}

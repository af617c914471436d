// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import "scoutfs/format"

// The kernel drops the pages of a write that bypasses them, and then sends the WRITE. Any time can
// pass until that arrives, and a READ can bring the old data back meanwhile. So once pages were
// read while a file is open for writing, each such WRITE drops its pages again. That ends only when
// all pages that were read have been dropped.

// maxIdleDrops is how many WRITEs drop their pages without a READ in between. The last one drops
// all that was read, so that one reader does not slow a writer down for ever.
const maxIdleDrops = 1024

// writtenFile is a file that has writable handles.
type writtenFile struct {
	handles   int
	mapped    bool      // the kernel has written pages back
	read      byteRange // what was read since the first handle was opened
	idleDrops int       // counts the drops since the last READ
	clearing  int       // tasks that have taken over a range from read, and are dropping it

	buffered bool         // one of the handles writes through the kernel's pages, or did
	isLog    bool         // one of them has O_APPEND, or had
	cleared  clearedPages // see clearedwrite.go
	late     lateWrite    // see overlong.go
	end      doubtfulEnd  // see placement.go

	isTailWritten bool // the last page was written back since a write has dropped it; see lastpage.go
	lateDrops     int  // drops for a write that have not ended
}

// updateWritten calls fn under the mutex of the shard, if a file has writable handles.
func (a *transfers) updateWritten(ino format.Ino, fn func(*writtenFile)) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.written[ino]; ok {
		s.scratch = f // a local variable would move to the heap
		fn(&s.scratch)
		s.written[ino] = s.scratch
	}
}

// OpenWriter precedes the reply that gives the kernel a writable handle.
// buffered says that its writes pass through the kernel's pages.
func (k *Cache) OpenWriter(ino format.Ino, buffered bool) { k.transfers.addWriters(ino, 1, buffered) }

// NoteLog follows [Cache.OpenWriter] for a handle with O_APPEND.
func (k *Cache) NoteLog(ino format.Ino) {
	k.transfers.updateWritten(ino, func(f *writtenFile) { f.isLog = true })
}

// IsLog reports whether [Cache.NoteLog] was called since a file last had no writable handle.
func (k *Cache) IsLog(ino format.Ino) (is bool) {
	k.transfers.updateWritten(ino, func(f *writtenFile) { is = f.isLog })
	return is
}

// allBypass reports whether a file has writable handles, and none that uses the kernel's pages.
func (a *transfers) allBypass(ino format.Ino) (all bool) {
	a.updateWritten(ino, func(f *writtenFile) { all = !f.buffered })
	return all
}

// CloseWriter undoes [Cache.OpenWriter].
func (k *Cache) CloseWriter(ino format.Ino) {
	if isLast := k.transfers.addWriters(ino, -1, false); isLast {
		k.appends.close(ino)
	}
}

func (a *transfers) addWriters(ino format.Ino, n int, buffered bool) (noneLeft bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.written == nil {
		s.written = make(map[format.Ino]writtenFile)
	}
	f := s.written[ino]
	f.handles += n
	f.buffered = f.buffered || buffered
	if f.handles > 0 {
		s.written[ino] = f
	} else {
		delete(s.written, ino)
		s.setRereadLocked(ino, s.rereads[ino])
	}
	return f.handles <= 0
}

// noteReadLocked records the end of a READ of pages.
func (s *transferShard) noteReadLocked(t *Transfer) {
	if f, ok := s.written[t.ino]; ok {
		f.read.extend(byteRange{t.from, t.to})
		f.idleDrops = 0
		s.written[t.ino] = f
	}
}

// mayHaveRead reports whether the kernel may have read pages since it began a write.
func (a *transfers) mayHaveRead(ino format.Ino) bool {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	f, known := s.written[ino]
	return !known || f.read != byteRange{} || f.clearing > 0
}

// dropBypassed drops the pages in x for a WRITE that bypasses them.
func (k *Cache) dropBypassed(ino format.Ino, x byteRange) {
	k.invalidatePages(ino, x)
	if read, due := k.transfers.countIdleDrop(ino); due {
		k.invalidatePages(ino, read)
		k.transfers.updateWritten(ino, func(f *writtenFile) { f.clearing-- })
	}
}

// countIdleDrop returns all that was read if that is due to be dropped.
func (a *transfers) countIdleDrop(ino format.Ino) (read byteRange, due bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.written[ino]
	if read = f.read; read.to == 0 {
		return read, false
	}
	f.idleDrops++
	if due = f.idleDrops == maxIdleDrops; due {
		f.read = byteRange{}
		f.idleDrops = 0
		f.clearing++
	}
	s.written[ino] = f
	return read, due
}

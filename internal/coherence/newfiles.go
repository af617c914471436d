// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import "scoutfs/format"

// newFile is a file that is still open through the handle that created it, and that bypasses the
// kernel's pages. The mount has seen all its READs. So its writes need no invalidation until the
// first one, and get one afterwards however late they arrive.
type newFile struct {
	handle  uint64
	wasRead bool
}

// OpenNew precedes the reply that gives the kernel a new file with a handle that bypasses its
// pages.
func (k *Cache) OpenNew(ino format.Ino, handle uint64) {
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newFiles == nil {
		s.newFiles = make(map[format.Ino]newFile)
	}
	s.newFiles[ino] = newFile{handle: handle}
}

// CloseNew undoes [Cache.OpenNew]. It does nothing for other handles.
func (k *Cache) CloseNew(ino format.Ino, handle uint64) {
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newFiles[ino].handle == handle {
		delete(s.newFiles, ino)
	}
}

// noteReadLocked records the end of a READ of pages.
func (s *transferShard) noteReadLocked(ino format.Ino) {
	if f, ok := s.newFiles[ino]; ok {
		s.newFiles[ino] = newFile{handle: f.handle, wasRead: true}
	}
}

// mayHaveRead reports whether the kernel may have read pages since it sent a WRITE.
func (a *transfers) mayHaveRead(ino format.Ino) bool {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.newFiles[ino]; ok {
		return f.wasRead
	}
	return a.readRecently(ino)
}

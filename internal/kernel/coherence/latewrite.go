// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"time"

	"scoutfs/format"
)

// The kernel raises its size to the end of a write when the writing thread continues, even if it
// has learned since that another mount has cut the file. So [Cache.Shrink] first gives that thread
// time to continue.

// returnTime is how long a thread may need to continue after the reply to its write.
const returnTime = 100 * time.Millisecond

// filePos is an offset in a file.
type filePos struct {
	ino format.Ino
	off int64
}

// lastWrite is a write whose thread may not have continued yet.
type lastWrite struct {
	end     filePos
	replied time.Time
}

// noteReturnLocked records that the last write of a file has returned, since the kernel has sent
// another change of the file.
func (s *transferShard) noteReturnLocked(ino format.Ino) {
	s.lastWrites = slices.DeleteFunc(s.lastWrites, func(w lastWrite) bool { return w.end.ino == ino })
}

// noteReplyLocked records a write that is about to get its reply, and forgets the old ones.
func (s *transferShard) noteReplyLocked(t *Transfer) {
	now := time.Now()
	s.lastWrites = slices.DeleteFunc(s.lastWrites, func(w lastWrite) bool {
		return w.end.ino == t.ino || now.Sub(w.replied) >= returnTime
	})
	s.lastWrites = append(s.lastWrites, lastWrite{filePos{t.ino, t.off + t.n}, now})
}

func (a *transfers) noteReturn(ino format.Ino) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteReturnLocked(ino)
}

// mayRaise reports whether a write may still raise the kernel's size above size: one that has just
// got its reply, or a buffered one that is being served. overlong.go has the rule for the others.
func (a *transfers) mayRaise(ino format.Ino, size uint64) bool {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.lastWrites {
		if w.end.ino == ino && uint64(w.end.off) > size && time.Since(w.replied) < returnTime {
			return true
		}
	}
	return slices.ContainsFunc(s.list, func(t *Transfer) bool {
		return t.ino == ino && t.write && !t.bypass && !t.waiting && uint64(t.off+t.n) > size
	})
}

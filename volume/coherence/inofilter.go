// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync/atomic"

	"scoutfs/format"
)

// inodeFilter is a set of inodes that only grows. It has one bit for many inodes, so it may
// report one that was not added, but never misses one that was.
type inodeFilter [1024]atomic.Uint64

func (s *inodeFilter) add(ino format.Ino) {
	word, bit := s.place(ino)
	if word.Load()&bit == 0 {
		word.Or(bit)
	}
}

func (s *inodeFilter) mayHave(ino format.Ino) bool {
	word, bit := s.place(ino)
	return word.Load()&bit != 0
}

func (s *inodeFilter) place(ino format.Ino) (word *atomic.Uint64, bit uint64) {
	hash := uint64(ino) * 0x9e3779b97f4a7c15 >> 48
	return &s[hash>>6], 1 << (hash & 63)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"sync"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

// The kernel does not read ahead in a [Volume.IsShared] file, so a scan in small reads would wait
// for the device each time. The volume reads ahead for it, but only under a read lock, when no
// mount can write.

const (
	readaheadSize  = 256 << 10 // bytes
	readaheadFiles = 32
)

// contents names the data of a file during one grant of its lock.
type contents struct {
	ino   format.Ino
	grant uint64
	stamp coherence.Stamp
}

// readahead has a part of one file.
type readahead struct {
	mu   sync.Mutex // guards all fields; no reader waits for it
	of   contents
	next uint64 // the offset at which the last read has ended
	off  uint64 // the offset of data in the file
	data []byte
}

// readAhead fills buf, which lies inside of the file, and reports whether it has done so. It leaves
// random reads and all errors to the caller. The inode's mutex is held.
func (o *op) readAhead(s *inodeEdit, off uint64, buf []byte) bool {
	lk, ino, in := s.lk, s.ino, &s.in
	now := contents{ino, lk.RefreshGen(), stampOf(in)}
	r := &o.v.readaheads[ino%readaheadFiles]
	if len(buf) > readaheadSize/4 || now.stamp == (coherence.Stamp{}) || in.OfflineBlocks > 0 ||
		lk.Mode() != format.LockRead || !r.mu.TryLock() {
		return false
	}
	defer r.mu.Unlock()
	isSequential := r.of == now && r.next == off
	r.next = off + uint64(len(buf))
	if r.of != now {
		r.of = now
		r.data = r.data[:0]
	}
	if off < r.off || r.next > r.off+uint64(len(r.data)) {
		if !isSequential {
			return false
		}
		aligned := block.AlignedBuf(readaheadSize)
		defer block.FreeBuf(aligned)
		n := int(min(readaheadSize, in.Size-off))
		if o.readData(s, off, aligned, n) != nil {
			return false
		}
		r.off = off
		r.data = append(r.data[:0], aligned[:n]...)
	}
	copy(buf, r.data[off-r.off:])
	return true
}

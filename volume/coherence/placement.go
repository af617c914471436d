// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"errors"
	"syscall"

	"scoutfs/format"
)

// A WRITE has the flags of its open file, but not RWF_APPEND and RWF_NOAPPEND. These make no
// difference if the write begins at the end of the file. Otherwise the daemon looks at the system
// call of the thread: for each such write with O_APPEND, and for one without it that may begin at
// an end which the kernel had before another mount's change.
// See doc/design/locking.md#appends.

// Caller is the thread that has sent a WRITE.
type Caller interface {
	// Call describes its system call, unless the daemon cannot see that.
	Call() (_ WriteCall, ok bool)
	// Restore replaces the zeros in b by what the thread is writing at off, if it can.
	Restore(b []byte, off int64) bool
}

// WriteCall is a system call that writes.
type WriteCall struct {
	Append, NoAppend bool  // the flags of pwritev2
	N                int64 // the bytes of the whole call, or 0 if they are unknown
}

// ErrPlace is the error of a store for which [Transfer.IsPlaceInDoubt] was true.
var ErrPlace = errors.New("coherence: the flags of the caller decide where a write belongs")

// doubtfulEnd says which wrong sizes the kernel may have had at the start of the next write.
type doubtfulEnd struct {
	exists bool
	least  int64
	losses uint32 // counts the calls of DoubtEnd
}

// DoubtEnd implements [Kernel].
func (k *Cache) DoubtEnd(ino format.Ino, least uint64) {
	k.transfers.updateWritten(ino, func(f *writtenFile) {
		if !f.end.exists || int64(least) < f.end.least {
			f.end.least = int64(least)
		}
		f.end.exists = true
		f.end.losses++
	})
}

// MayBeOldEnd reports whether off may be an end of a file that the kernel has wrongly appended to.
func (k *Cache) MayBeOldEnd(ino format.Ino, off int64) (may bool) {
	k.transfers.updateWritten(ino, func(f *writtenFile) { may = f.end.exists && off >= f.end.least })
	return may
}

// IsPlaceInDoubt precedes the store of a WRITE, under the cluster lock. The file has size bytes.
func (t *Transfer) IsPlaceInDoubt(size uint64, appends bool) bool {
	if t.isPlaced {
		return false
	}
	t.fileSize = int64(size)
	s, isAtEnd := t.shard, t.off == t.fileSize
	if isAtEnd != appends {
		return appends
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.written[t.ino]
	t.losses = f.end.losses
	if isAtEnd && f.end.exists { // the kernel has had the right size
		f.end.exists = false
		s.written[t.ino] = f
	}
	return f.end.exists && t.off >= min(f.end.least, t.fileSize)
}

// place follows [ErrPlace], and reports whether the write goes to the end of the file.
func (k *Cache) place(t *Transfer, w Write) (appends bool, err error) {
	t.isPlaced = true
	var call WriteCall
	var isSeen bool
	if w.Caller != nil {
		call, isSeen = w.Caller.Call()
	}
	switch {
	case w.Append && !isSeen && k.isBeforeEnd(t):
		return false, syscall.EOPNOTSUPP // RWF_NOAPPEND is likely, but an append must overwrite nothing
	case w.Append:
		return !call.NoAppend, nil
	case !call.Append:
		k.settleEnd(t)
		return false, nil
	case call.N == w.N:
		return true, nil
	}
	// The call has several WRITEs, and others may be in the file. It ends here, with a short count
	// or an error, and finds the right size when it is repeated.
	return false, errOldEnd
}

// errOldEnd is the error of such a call.
const errOldEnd = syscall.EINTR

// isBeforeEnd reports whether a WRITE begins inside of a file of which the kernel had the size.
func (k *Cache) isBeforeEnd(t *Transfer) bool {
	if t.off >= t.fileSize || k.MayBeOldEnd(t.ino, maxOffset) {
		return false
	}
	known, ok := k.kernelSize(t.ino, t.tid)
	return ok && t.off < known
}

// settleEnd follows a look at a call that does not append. The kernel makes appends one at a time,
// so the next one begins at the size that the kernel has now, or at a later one.
func (k *Cache) settleEnd(t *Transfer) {
	known, ok := k.kernelSize(t.ino, t.tid)
	k.transfers.updateWritten(t.ino, func(f *writtenFile) {
		if ok && f.end.losses == t.losses {
			f.end.exists = known != t.fileSize
			f.end.least = known
		}
	})
}

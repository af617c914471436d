// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/format"
	"scoutfs/lock"
)

// The pages of a file with a writable handle need W (writers.go), but reads that bypass them need
// only R. So a handle with O_RDWR bypasses the pages if another mount uses the file too. A wrong
// choice only costs time. See doc/design/locking.md#readers-with-writable-handles.

// sharing is what a mount knows of files that several mounts may read.
type sharing struct {
	opened    recentInodes[time.Time] // the last open for reading, unless a write has followed
	elsewhere recentInodes[bool]      // another mount was using the file at the last news of it
}

func (s *sharing) noteReader(ino format.Ino) { s.opened.set(ino, time.Now()) }
func (s *sharing) noteWrite(ino format.Ino)  { s.opened.set(ino, time.Time{}) }

// usesFile answers the question of [Call.IsUsedElsewhere] with the bit of ino. All other bits are
// set, because the server tells no sizes to a mount whose last map was empty.
func (r *Rules) usesFile(ino format.Ino) (bits GroupBits) {
	for i := range bits {
		bits[i] = ^uint64(0)
	}
	open, _ := r.Refs.handlesOf(ino)
	if open.handles > 0 || r.IsWritable(ino) || time.Since(r.sharing.opened.get(ino)) < readerTime {
		r.sharing.elsewhere.set(ino, true)
	} else {
		bits.Clear(ino)
	}
	return bits
}

// handlesOf returns the handles of a file that was opened for reading.
func (r *Refs) handlesOf(ino format.Ino) (f openFile, isComplete bool) {
	r.withKept(ino, func(k *keptGroup, open openFile) {
		f = open
		isComplete = !k.inherited.Has(ino)
	})
	return f, isComplete
}

// IsShared reports whether a file has had a handle of [Call.OpenShared] since it was last closed,
// and still has a writable one. A further reader must then bypass the pages too, to avoid W.
func (r *Rules) IsShared(ino format.Ino) bool {
	if !r.IsWritable(ino) {
		return false
	}
	f, _ := r.Refs.handlesOf(ino)
	return f.shared
}

// IsUsedElsewhere reports whether another mount has a file open, or has lately only read it. It
// asks by announcing the size 0. A mount that has W asks only if it has heard of such a mount.
func (c *Call) IsUsedElsewhere(ino format.Ino) bool {
	r := c.Rules
	if r.announcer.send == nil || ino > format.MaxSizeNewsIno || r.announcer.overdue.Load() > 0 {
		return false
	}
	lk, err := r.locks.Acquire(c.Context, lock.InodeGroup(ino), format.LockRead)
	if err != nil { // the caller meets the error too
		return false
	}
	mode := r.volume.Mode(lk)
	r.locks.Release(lk, format.LockRead, 0)
	if mode == format.LockWrite && !r.sharing.elsewhere.get(ino) || r.volume.IsAlone() {
		return false
	}
	bits, err := r.announcer.send(ino, 0, false, announceWait.Duration)
	used := err == nil && bits.Has(ino)
	r.sharing.elsewhere.set(ino, used)
	return used
}

// OpenShared follows [Call.Open], and is [Call.OpenForWriting] for a handle that bypasses pages.
// If the file has no other handle, nothing can read pages. It then drops them instead of taking W.
func (c *Call) OpenShared(ino format.Ino) error {
	r := c.Rules
	before, isComplete := r.Refs.handlesOf(ino)
	isOnly := isComplete && before.handles == 1
	if isOnly {
		r.kernel.InvalidateInode(ino, true)
	}
	// A revocation of R that has begun could wait for a page whose READ needs W from now on.
	lk, err := r.locks.Acquire(c.Context, lock.InodeGroup(ino), format.LockRead)
	if err != nil {
		return err
	}
	counted := r.markShared(ino, isOnly, before.opens)
	r.Release(lk, ino, format.LockRead, 0)
	if counted {
		return nil
	}
	return c.OpenForWriting(ino, false)
}

// markShared makes [Rules.IsShared] true. If the caller has dropped the pages, and no OPEN has
// arrived since the file had that count of opens, it also counts a writable handle.
func (r *Rules) markShared(ino format.Ino, dropped bool, opens uint64) (counted bool) {
	s := r.Refs.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := s.open[ino]
	if !ok {
		return false
	}
	f.shared = true
	s.open[ino] = f
	if !dropped || f.opens != opens {
		return false
	}
	r.writers.shard(ino).add(ino, 1)
	return true
}

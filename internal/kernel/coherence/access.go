// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"sync"

	"scoutfs/format"
	"scoutfs/lock"
)

// The kernel checks permissions by its own copy of a file's mode and owner, which it renews with
// GETATTR. If it ignores that reply, it decides by the old copy. It does so after Grow, and after a
// write that has returned meanwhile. See doc/design/locking.md#permissions.

// Access is what the kernel checks permissions by, apart from the ACL. The zero value stands for
// unknown, and no inode has it.
type Access struct{ Mode, UID, GID uint32 }

// AccessOf returns that of an inode.
func AccessOf(in *format.Inode) Access { return Access{in.Mode, in.UID, in.GID} }

// staleAccess is the part of a [staleGroup] that outlasts the next loss of the lock.
type staleAccess struct {
	unasked GroupBits             // the kernel has not asked for their attributes since a loss
	before  map[format.Ino]Access // what they had until then
	passed  GroupBits             // another kind of reply has brought something else meanwhile
	changed GroupBits             // they had something else when it asked
	replied GroupBits             // the same, and [Refs.planLateDrop] has not waited for that reply yet

	sending map[format.Ino]sentAccess // see newaccess.go
}

// rootAccess is for the root directory, which the kernel has without a reference.
type rootAccess struct {
	mu     sync.Mutex
	access staleAccess // +checklocks:mu
}

// withAccess calls fn if the kernel may have missed a mode or an owner in the group of ino.
func (r *Refs) withAccess(ino format.Ino, fn func(*staleAccess)) {
	if ino != format.RootIno {
		r.withStale(ino, func(s *staleGroup) { fn(&s.access) })
		return
	}
	r.root.mu.Lock()
	defer r.root.mu.Unlock()
	fn(&r.root.access)
}

// note adds the inodes in use at a loss of the lock. files has those that the mount has in memory.
func (a *staleAccess) note(used []format.Ino, files map[format.Ino]Inode) {
	maps.DeleteFunc(a.sending, func(ino format.Ino, s sentAccess) bool { return s.isTaken() && !a.unasked.Has(ino) })
	before := make(map[format.Ino]Access, len(used))
	for _, ino := range used {
		if a.unasked.Has(ino) {
			before[ino] = a.before[ino]
		} else {
			before[ino] = files[ino].Access
			a.unasked.Set(ino)
		}
	}
	a.before = before
}

func (a *staleAccess) isNew(ino format.Ino, now Access) bool {
	return a.unasked.Has(ino) && (a.before[ino] != now || a.passed.Has(ino))
}

func (a *staleAccess) markAsked(ino format.Ino) {
	a.unasked.Clear(ino)
	a.passed.Clear(ino)
}

// forget is for an inode that is new to the kernel.
func (a *staleAccess) forget(ino format.Ino) {
	a.markAsked(ino)
	a.changed.Clear(ino)
	delete(a.sending, ino)
}

// cachedInodes returns the inodes of a lock that are in use here, as far as they are in memory.
func (r *Rules) cachedInodes(lk *lock.Lock) map[format.Ino]Inode {
	files := make(map[format.Ino]Inode)
	for _, ino := range r.Refs.known(group(format.Ino(lk.Start.First))) {
		if f, ok := r.volume.CachedInode(lk, ino); ok {
			files[ino] = f
		}
	}
	return files
}

// isNewAccess precedes a reply to GETATTR. It reports whether this is the first one with a mode or
// an owner that another mount may have set.
func (r *Refs) isNewAccess(ino format.Ino, now Access) (isNew bool) {
	r.withStale(ino, func(s *staleGroup) {
		a := &s.access
		if isNew = a.isNew(ino, now); isNew {
			a.changed.Set(ino)
			a.replied.Set(ino)
		}
		a.markAsked(ino)
	})
	return isNew
}

// hasOtherAccess reports whether a file is known to have had another mode or owner before the last
// loss of its lock, or in a reply since.
func (r *Refs) hasOtherAccess(ino format.Ino, now Access) (has bool) {
	r.withAccess(ino, func(a *staleAccess) {
		last, sent := a.sending[ino]
		has = a.before[ino] != Access{} && (a.before[ino] != now || sent && (last.Access != now || last.isUnderWay()))
	})
	return has
}

// MayHaveOldAccess reports whether the kernel may check permissions for a regular file by a mode or
// an owner that another mount has replaced. That lasts until the kernel forgets the file.
func (r *Refs) MayHaveOldAccess(ino format.Ino) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.access.changed.Has(ino) })
	return may
}

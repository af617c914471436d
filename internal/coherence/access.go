// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"scoutfs/format"
	"scoutfs/lock"
)

// The kernel checks permissions by its own copy of a file's mode and owner, which it renews with
// GETATTR. If it ignores that reply, it decides by the old copy. It does so after Grow, and after a
// write that has returned meanwhile. See doc/locking.md#permissions.

// Access is what the kernel checks permissions by, apart from the ACL. The zero value stands for
// unknown, and no inode has it.
type Access struct{ Mode, UID, GID uint32 }

// AccessOf returns that of an inode.
func AccessOf(in *format.Inode) Access { return Access{in.Mode, in.UID, in.GID} }

// staleAccess is the part of a [staleGroup] that outlasts the next loss of the lock.
type staleAccess struct {
	unasked GroupBits             // the kernel has not asked for their attributes since a loss
	before  map[format.Ino]Access // what they had until then
	changed GroupBits             // they had something else when it asked
	replied GroupBits             // the same, and [Refs.planLateDrop] has not waited for that reply yet
}

// note adds the inodes in use at a loss of the lock. files has those that the mount has in memory.
func (a *staleAccess) note(used []format.Ino, files map[format.Ino]Inode) {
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
	return a.unasked.Has(ino) && a.before[ino] != now
}

// cachedInodes returns the inodes of a lock that are in use here, as far as they are in memory.
func (r *Rules) cachedInodes(lk *lock.Lock) map[format.Ino]Inode {
	files := make(map[format.Ino]Inode)
	for _, ino := range r.Refs.List(group(format.Ino(lk.Start.First))) {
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
		a.unasked.Clear(ino)
	})
	return isNew
}

// accessBefore returns what a file had before the last loss of its lock.
func (r *Refs) accessBefore(ino format.Ino) (before Access, known bool) {
	r.withStale(ino, func(s *staleGroup) { before = s.access.before[ino] })
	return before, before != Access{}
}

// MayHaveOldAccess reports whether the kernel may check permissions for a regular file by a mode or
// an owner that another mount has replaced. That lasts until the kernel forgets the file.
func (r *Refs) MayHaveOldAccess(ino format.Ino) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.access.changed.Has(ino) })
	return may
}

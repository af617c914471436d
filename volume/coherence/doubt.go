// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"math"
	"sync"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// The kernel has its own copy of the size, the mode and the owner of each inode. No invalidation
// removes that copy, and a call goes by it whenever the kernel ignores a reply. So after another
// mount has had the lock, the copy is in doubt, and the daemon corrects it before it answers about
// the inode. See doc/design/locking.md#sizes-modes-and-owners.

// Access is what the kernel checks permissions by, apart from the ACL. The zero value stands for
// unknown, and no inode has it.
type Access struct{ Mode, UID, GID uint32 }

// AccessOf returns that of an inode.
func AccessOf(in *format.Inode) Access { return Access{in.Mode, in.UID, in.GID} }

// kernelCopy is what the daemon knows of a copy without looking at it.
type kernelCopy struct {
	access      Access
	least, most uint64 // the bounds of the size
}

var unknownCopy = kernelCopy{most: math.MaxUint64}

// doubts are the copies of one group that may be wrong.
type doubts struct {
	open   GroupBits
	known  map[format.Ino]kernelCopy // the others are unknownCopy
	raised uint64                    // counts doubts that arise under the lock
	missed GroupBits                 // a reply went out although their mode or owner could not be corrected
}

// rootDoubts is for the root directory, which the kernel has without a reference.
type rootDoubts struct {
	mu     sync.Mutex
	doubts doubts // guarded by mu
}

// withDoubts calls fn unless there has never been a doubt about the group of ino.
func (r *Refs) withDoubts(ino format.Ino, fn func(*doubts)) {
	if ino != format.RootIno {
		r.withStale(ino, func(s *staleGroup) { fn(&s.doubts) })
		return
	}
	r.root.mu.Lock()
	defer r.root.mu.Unlock()
	fn(&r.root.doubts)
}

func (d *doubts) copyOf(ino format.Ino) kernelCopy {
	if x, ok := d.known[ino]; ok {
		return x
	}
	return unknownCopy
}

// lose puts the inodes in use into doubt. files has those that are in memory, and since is the
// state since the previous loss of the lock.
func (d *doubts) lose(used []format.Ino, files map[format.Ino]Inode, since *staleGroup) {
	known := make(map[format.Ino]kernelCopy)
	for _, ino := range used {
		x := d.copyOf(ino)
		switch f, inMemory := files[ino]; {
		case d.open.Has(ino) && since.uncached.Has(ino): // no reply has changed the copy
		case !inMemory:
			x = unknownCopy
		case d.open.Has(ino): // a change on this mount may have brought the present values
			x = kernelCopy{x.access, min(x.least, f.Size), max(x.most, f.Size)}
			if x.access != f.Access {
				x.access = Access{}
			}
		case since.untold.Has(ino):
			x = kernelCopy{f.Access, 0, f.Size}
		default:
			x = kernelCopy{f.Access, f.Size, f.Size}
		}
		if x != unknownCopy {
			known[ino] = x
		}
		d.open.Set(ino)
	}
	d.known = known
}

func (d *doubts) settle(ino format.Ino) {
	d.open.Clear(ino)
	delete(d.known, ino)
}

// doubt follows a change on this mount that leaves the kernel with a wrong copy.
func (r *Refs) doubt(ino format.Ino) {
	s := r.shard(ino)
	s.mu.Lock()
	if g := s.groups[group(ino)]; g != nil && g.stale == nil {
		g.stale = new(staleGroup)
		s.hasStale.Store(true)
	}
	s.mu.Unlock()
	r.withDoubts(ino, func(d *doubts) {
		d.open.Set(ino)
		delete(d.known, ino)
		d.raised++
	})
}

// noteAnnounced records a size that the kernel is told while another mount has the lock.
func (r *Refs) noteAnnounced(ino format.Ino, size uint64) {
	r.withDoubts(ino, func(d *doubts) {
		if x, ok := d.known[ino]; ok {
			x.most = max(x.most, size)
			d.known[ino] = x
		}
	})
}

// noteLeast records a size that the kernel's copy has reached. The caller holds the lock.
func (r *Refs) noteLeast(ino format.Ino, size uint64) {
	r.withDoubts(ino, func(d *doubts) {
		x := d.copyOf(ino)
		x.least = size
		x.most = max(x.most, size)
		if d.known == nil {
			d.known = make(map[format.Ino]kernelCopy)
		}
		d.known[ino] = x
	})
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

// correct gives the kernel the mode and the owner of an inode, and a size that is not too great.
// The caller holds the lock. Unless cutHere says that a truncation on this mount may not have
// returned yet, only a copy in doubt costs anything.
func (c *Call) correct(lk *lock.Lock, ino format.Ino, cutHere bool) {
	r := c.Rules
	var inDoubt bool
	var raised uint64
	x := unknownCopy
	r.Refs.withDoubts(ino, func(d *doubts) {
		inDoubt = d.open.Has(ino)
		raised = d.raised
		x = d.copyOf(ino)
	})
	if r.kernel == nil || !inDoubt && !cutHere {
		return
	}
	f, err := c.Operation.Inode(lk, ino)
	if err != nil { // the caller meets the error too
		return
	}
	got := Corrected{Size: x.least, HasAccess: true, Lasts: true}
	if cutHere || x.access != f.Access || f.Regular && x.most > f.Size {
		r.growth.pending.awaitSent(r.tasks, ino) // they may be from before a truncation
		got = r.kernel.Correct(Correction{
			Ino: ino, Thread: c.Thread, ForRead: c.Pages,
			Inode:    func() (Inode, error) { return c.Operation.Inode(lk, ino) },
			KeepOpen: func() (end func()) { return r.keepOpen(ino) },
		})
	}
	if got.Size >= f.Size || !f.Regular {
		r.Refs.clearStaleSize(ino)
	}
	r.Refs.withDoubts(ino, func(d *doubts) {
		if inDoubt && x.access != f.Access && !got.HasAccess {
			d.missed.Set(ino)
		}
		if got.Lasts && d.raised == raised {
			d.settle(ino)
		}
	})
}

// lowersOnlyUnderW reports whether the kernel may have a greater size of a file than size, and R
// does not suffice to correct that. The stat would wait for the last page, whose READ needs W.
// Another mount could get the lock first and append, and the stat would clear those bytes.
func (r *Rules) lowersOnlyUnderW(ino format.Ino, size uint64) (only bool) {
	r.Refs.withDoubts(ino, func(d *doubts) { only = d.open.Has(ino) && d.copyOf(ino).most > size })
	return only && r.IsWritable(ino)
}

// mayHaveWrongSize reports whether another mount may have changed a size unknown to the kernel.
func (r *Refs) mayHaveWrongSize(ino format.Ino) (may bool) {
	r.withStale(ino, func(s *staleGroup) { may = s.sizes.Has(ino) || s.doubts.open.Has(ino) })
	return may
}

// leastSize returns a size that the kernel has at least of a file with size bytes.
func (r *Refs) leastSize(ino format.Ino, size uint64) uint64 {
	if r.hasStaleSize(ino) {
		r.withDoubts(ino, func(d *doubts) { size = min(size, d.copyOf(ino).least) })
	}
	return size
}

// GuardEntry precedes a reply that gives the kernel a name with its attributes. If that could
// raise the kernel's size, or lower it without the write lock, it makes the kernel ignore them. The
// next GETATTR then corrects the copy.
func (c *Call) GuardEntry(lk *lock.Lock, ino format.Ino, size uint64, isRegular bool) {
	if c.Rules.lowersOnlyUnderW(ino, size) {
		c.Rules.DropAttributes(ino)
		return
	}
	c.correct(lk, ino, false)
	if c.Rules.kernel == nil || !isRegular {
		return
	}
	if bypassed, _ := c.untoldGrowth(ino, size); bypassed || c.Rules.Refs.hasUntoldSize(ino) {
		c.Rules.DropAttributes(ino)
	}
}

// MayHaveOldAccess reports whether the kernel may have checked a permission by an old mode or
// owner, because a correction has failed. That lasts until the kernel forgets the inode.
func (r *Refs) MayHaveOldAccess(ino format.Ino) (may bool) {
	r.withDoubts(ino, func(d *doubts) { may = d.missed.Has(ino) })
	return may
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// maxCounted is how many extents of a file are looked at for its preallocated blocks. It keeps stat
// fast for files in many pieces; of these, preallocated blocks further back are not counted.
const maxCounted = 256

// hasGaps reports whether a file may have preallocated blocks inside of its size. Most files have
// as many other blocks as fit into it, and need no look at their extents.
func hasGaps(in *format.Inode) bool {
	return isReg(in) && in.OnlineBlocks+in.OfflineBlocks < blocksOf(in.Size)
}

// countPreallocated sets a.Preallocated. The inode's mutex is held. It does not count extents that
// it cannot read: the attributes are right without them.
func (o *op) countPreallocated(lk *lock.Lock, a *Attr) {
	a.Preallocated = 0
	if !hasGaps(&a.Inode) {
		return
	}
	end := blocksOf(a.Size)
	for b, n := uint64(0), 0; b < end && n < maxCounted; n++ {
		e, err := o.nextExtent(o.v.engine, lk, a.Ino, b)
		if err != nil || e.Iblock >= end {
			return
		}
		if e.mapped() && e.Flags == format.ExtentUnwritten {
			a.Preallocated += min(e.end(), end) - e.Iblock
		}
		b = e.end()
	}
}

// readWithExtents reads the inode again, together with its extents.
func (o *op) readWithExtents(lk *lock.Lock, a *Attr) error {
	st := &o.v.stripes[stripeOf(a.Ino)]
	st.RLock()
	defer st.RUnlock()
	err := o.readInode(lk, a.Ino, &a.Inode)
	if err == nil {
		o.countPreallocated(lk, a)
	}
	return err
}

// attrOf returns the attributes of s after the operation, or after later operations of this mount,
// with its preallocated blocks.
func (o *op) attrOf(s *inodeEdit) Attr {
	a := s.attr()
	if hasGaps(&a.Inode) && o.readWithExtents(s.lk, &a) != nil {
		return s.attr()
	}
	a.Atime = o.v.atimes.get(a.Ino, a.Atime)
	return a
}

// FreePreallocated frees one preallocated extent behind the end of a file. The data, the times and
// the data version stay. It fails with ESTALE unless the n bytes at off are exactly such an extent,
// so the caller can go by an older view. It fails with EPERM without CAP_SYS_ADMIN.
func (v *Volume) FreePreallocated(c *Caller, ino format.Ino, off, n uint64) error {
	first, end, ok := blockRange(off, n)
	switch {
	case !c.Has(CapSysAdmin):
		return syscall.EPERM
	case !ok || n == 0 || !isAligned(off, n):
		return syscall.EINVAL
	}
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	return o.changeFull(nil, txn.Freeing, func() error {
		e, err := o.nextExtent(v.engine, s.lk, ino, first)
		if err != nil && !notFound(err) {
			return err
		}
		if s.in.Nlink == 0 || off < s.in.Size || e.Iblock != first || e.end() != end ||
			e.Flags != format.ExtentUnwritten {
			return syscall.ESTALE
		}
		if err := o.marks.check(s); err != nil {
			return err
		}
		if _, err := o.removeExtents(s, first, end); err != nil {
			return err
		}
		return o.writeInode(s)
	})
}

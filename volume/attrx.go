// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// SetAttrX sets the attributes that an archive needs to make a file again as it was: those that
// a.Mask names. With the flag [format.IocAttrSizeOffline] a new file gets its whole size as offline
// data. All or nothing is set; ctime stays unless it is asked for. EPERM without CAP_SYS_ADMIN and
// under retention, EOPNOTSUPP for what format version 1 does not have, EINVAL for what cannot be:
// size and data version are for files that have had no data.
func (v *Volume) SetAttrX(c *Caller, ino format.Ino, a *format.IocAttrX) error {
	if !c.Has(CapSysAdmin) {
		return syscall.EPERM
	}
	if a.Mask == 0 {
		return nil
	}
	if err := a.Check(v.vers); err != nil {
		return err
	}
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	if a.Mask&format.IocAttrProjectID != 0 {
		if err := o.projects.prepareAssign(a.ProjectID); err != nil {
			return err
		}
	}
	retains := a.Mask&format.IocAttrBits != 0 && a.Bits&format.IocAttrRetention != 0
	if retains && v.rules.IsMappable(ino) { // earlier stores belong to the file that is retained
		defer o.closePages()()
	}
	if err := o.changeTruncated(txn.Allocating, func() error { return o.setAttrX(s, a) }); err != nil {
		return err
	}
	v.rules.DropAttributes(ino)
	return nil
}

func checkAttrX(in *format.Inode, a *format.IocAttrX) error {
	has := func(bit uint64) bool { return a.Mask&bit != 0 }
	fresh := isReg(in) && in.DataVersion == 0
	size := uint64(0)
	if has(format.IocAttrSize) {
		size = a.Size
	}
	switch {
	case has(format.IocAttrDataVersion) && a.DataVersion == 0,
		has(format.IocAttrDataVersion|format.IocAttrSize) && !fresh,
		size > 0 && !has(format.IocAttrDataVersion),
		size == 0 && a.Flags&format.IocAttrSizeOffline != 0,
		size > maxFileSize,
		has(format.IocAttrBits) && !isReg(in):
		return syscall.EINVAL
	case isRetained(in) && (!has(format.IocAttrBits) || a.Bits&format.IocAttrRetention != 0):
		return syscall.EPERM
	}
	return nil
}

// setAttrX sets the attributes in the open transaction. See doc/reference/ioctls.md#set_attr_x.
func (o *op) setAttrX(s *inodeEdit, a *format.IocAttrX) error {
	in := &s.in
	if err := checkAttrX(in, a); err != nil {
		return err
	}
	if err := o.checkNotHeld(s); err != nil {
		return err
	}
	if a.Mask&format.IocAttrBits != 0 && a.Bits&format.IocAttrRetention != 0 {
		if err := o.marks.check(s); err != nil {
			return err
		}
	}
	if a.Flags&format.IocAttrSizeOffline != 0 {
		if err := o.createOffline(s, a.Size); err != nil {
			return err
		}
	}
	has := func(bit uint64) bool { return a.Mask&bit != 0 }
	if has(format.IocAttrDataVersion) {
		in.DataVersion = a.DataVersion
		s.isVersionKnown = true
	}
	if has(format.IocAttrSize) {
		in.Size = a.Size
	}
	if has(format.IocAttrCtime) {
		in.Ctime = format.Timespec{Sec: a.CtimeSec, Nsec: a.CtimeNsec}
	}
	if has(format.IocAttrCrtime) {
		in.Crtime = format.Timespec{Sec: a.CrtimeSec, Nsec: a.CrtimeNsec}
	}
	if has(format.IocAttrProjectID) {
		if err := o.projects.assign(s, a.ProjectID); err != nil {
			return err
		}
	}
	if has(format.IocAttrBits) {
		in.Flags &^= format.InodeRetention
		if a.Bits&format.IocAttrRetention != 0 {
			in.Flags |= format.InodeRetention
		}
	}
	return o.writeInode(s)
}

// createOffline gives a file without extents offline data of size bytes.
func (o *op) createOffline(s *inodeEdit, size uint64) error {
	w := &o.win
	if err := o.load(w, o.v.engine, s.lk, s.ino, 0, format.MaxIblock+1, 2); err != nil {
		return err
	}
	if len(w.old) > 0 {
		return syscall.EINVAL
	}
	if err := w.set(Extent{Blocks: blocksOf(size), Flags: format.ExtentOffline}); err != nil {
		return err
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return err
	}
	return o.addBlocks(s, w)
}

// InjectTotal adds to a total without an xattr, for tests and to repair sums. EPERM without
// CAP_SYS_ADMIN.
func (v *Volume) InjectTotal(c *Caller, name [3]uint64, total, count int64) error {
	if !c.Has(CapSysAdmin) {
		return syscall.EPERM
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.acquire(lock.Totl(), format.LockWriteOnly)
	if err != nil {
		return err
	}
	return o.changeItems(txn.Allocating, func() error {
		key := format.KeyTotl(name[0], name[1], name[2])
		return o.tx.Delta(lk, &key, uint64(total), uint64(count))
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"iter"
	"math"
	"strings"
	"syscall"

	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
	"scoutfs/txn"
)

// maxRecreatedItems bounds the items of the xattrs of [Volume.Recreate], so that they need no more
// of a transaction than the largest xattr does.
const maxRecreatedItems = 64

// Recreate makes a regular file or a directory as it was, in one step: after a crash it is whole or
// missing. It inherits only a project with limits from dir, and gets no reference. The kernel need
// not know of the call.
//
// Of in, these count: mode, owner, group, project, atime, mtime and crtime, and for a file size and
// data version. All data is offline unless in.OfflineBlocks is 0. xattrs gets the inode's data_seq,
// may be called again, and must not block. The mode may have [format.ModeGuarded].
//
// EPERM without CAP_SYS_ADMIN, EEXIST if the name is taken, ERANGE if the number of the inode would
// be above maxIno. EOPNOTSUPP for too many xattrs, and for those that need more than to be stored.
func (v *Volume) Recreate(c *Caller, dir format.Ino, name string, in *format.Inode, maxIno format.Ino,
	xattrs func(dataSeq uint64) iter.Seq2[string, []byte]) (format.Ino, error) {
	if !c.Has(CapSysAdmin) {
		return 0, syscall.EPERM
	}
	if err := checkName(name); err != nil {
		return 0, err
	}
	if !mayRecreate(in) {
		return 0, syscall.EINVAL
	}
	ino, err := v.recreate(c, dir, name, in, maxIno, xattrs)
	if err != nil {
		return 0, err
	}
	v.rules.DropNames(dir) // the kernel may remember that the name is free
	v.names.Made(coherence.Name{Dir: dir, Name: name})
	v.rules.DropAttributes(dir)
	return ino, nil
}

func mayRecreate(in *format.Inode) bool {
	switch {
	case in.Mode&^(modeType|modePerm|format.ModeGuarded) != 0, in.UID == math.MaxUint32, in.GID == math.MaxUint32,
		max(in.Atime.Nsec, in.Mtime.Nsec, in.Crtime.Nsec) >= 1e9:
		return false
	case in.Size == 0:
		return (isReg(in) || isDir(in)) && in.DataVersion == 0 && in.OfflineBlocks == 0
	}
	return isReg(in) && in.Size <= maxFileSize && in.DataVersion > 0
}

func (v *Volume) recreate(c *Caller, parent format.Ino, name string, in *format.Inode, maxIno format.Ino,
	xattrs func(uint64) iter.Seq2[string, []byte]) (format.Ino, error) {
	o := v.start(c)
	defer o.end()
	ino, err := v.newIno(&o.wait, isDir(in))
	if err != nil {
		return 0, err
	}
	if ino > maxIno {
		return 0, syscall.ERANGE
	}
	d, i := o.addInode(parent), o.addInode(ino)
	if d == i { // the directory cannot exist
		return 0, syscall.ESTALE
	}
	dir, s := &o.inodes[d], &o.inodes[i]
	s.fresh, s.data, s.named = true, isReg(in), in.DataVersion != 0
	var guard *inodeEdit
	if in.Mode&format.ModeGuarded != 0 {
		guard = &o.inodes[o.addInode(format.Ino(in.MetaSeq))]
	}
	if err := o.lockInodes(); err != nil {
		return 0, err
	}
	if err := o.mayCreate(dir); err != nil {
		return 0, err
	}
	o.projects.prepareRecreate(in)
	return ino, o.change(txn.Allocating, func() error {
		if guard != nil && guard.old.Nlink == 0 {
			return syscall.ESTALE
		}
		return o.recreateIn(dir, s, name, in, xattrs(o.tx.Seq()))
	})
}

// recreateIn makes all changes in the open transaction.
func (o *op) recreateIn(dir, s *inodeEdit, name string, in *format.Inode, xattrs iter.Seq2[string, []byte]) error {
	if err := o.expectNone(dir, name); err != nil {
		return err
	}
	now := o.v.timestamp()
	s.in = format.Inode{
		Size: in.Size, DataSeq: o.tx.Seq(), DataVersion: in.DataVersion, NextReaddirPos: format.FirstReaddirPos,
		Nlink: 1, UID: in.UID, GID: in.GID, Mode: in.Mode &^ format.ModeGuarded,
		Atime: in.Atime, Ctime: now, Mtime: in.Mtime, Crtime: in.Crtime,
	}
	if o.v.vers >= 2 {
		s.in.Proj = in.Proj
	}
	if isDir(in) {
		s.in.Nlink = 2
	}
	if err := o.nameNew(dir, s, name, now); err != nil {
		return err
	}
	if in.OfflineBlocks != 0 {
		if err := o.createOffline(s, in.Size); err != nil {
			return err
		}
	}
	if err := o.storePlainXattrs(s, xattrs); err != nil {
		return err
	}
	if err := o.projects.countRecreated(dir, s); err != nil {
		return err
	}
	if err := o.writeInode(s); err != nil {
		return err
	}
	if err := o.writeInode(dir); err != nil {
		return err
	}
	o.tx.AddInodes(1)
	return nil
}

// storePlainXattrs stores xattrs that the kernel does not check, and that need no further lock.
func (o *op) storePlainXattrs(s *inodeEdit, xattrs iter.Seq2[string, []byte]) error {
	items := 0
	for name, val := range xattrs {
		if len(name) > format.MaxNameLen || strings.IndexByte(name, 0) >= 0 {
			return syscall.EINVAL
		}
		if err := checkXattrName(name); err != nil {
			return err
		}
		tags, err := parseTagged(name)
		if err != nil {
			return err
		}
		items += format.XattrParts(len(name), len(val))
		if items > maxRecreatedItems || tags.set&(format.TagTotl|format.TagIndx) != 0 || name == markName ||
			isACLName(name) || strings.HasPrefix(name, "security.") {
			return syscall.EOPNOTSUPP
		}
		if val == nil {
			val = []byte{}
		}
		if _, err := o.storeXattr(s, &xattrChange{name: name, val: val, tags: tags}); err != nil {
			return err
		}
	}
	return nil
}

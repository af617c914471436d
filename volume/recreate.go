// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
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

// RecreateWhole makes a regular file or a directory as it was, in one step: after a crash it is
// whole or missing. It inherits only a project with limits from its directory, and gets no
// reference. The kernel need not know of the call.
//
// Of w.Item, these count: mode, owner, group, project, atime, mtime and crtime, and for a file size
// and data version. All data is offline unless OfflineBlocks is 0.
//
// It fails with EPERM without CAP_SYS_ADMIN, and with EEXIST if the name is taken. It fails with
// EOPNOTSUPP for too many xattrs, and for those that need more than to be stored.
func (v *Volume) RecreateWhole(c *Caller, w *format.WholeInode) (format.Ino, error) {
	return v.recreateAndShow(c, w, w.Xattrs)
}

// Recreate is [Volume.RecreateWhole] for a caller that computes the xattrs. xattrs gets the inode's
// data_seq, may be called again, and must not block.
func (v *Volume) Recreate(c *Caller, dir format.Ino, name string, in *format.Inode, maxIno format.Ino,
	xattrs func(dataSeq uint64) iter.Seq2[string, []byte]) (format.Ino, error) {
	w := format.WholeInode{Dir: dir, Name: name, Item: *in, MaxIno: maxIno}
	w.TakeGuard() // programs for release 0.4 pass it in the item
	return v.recreateAndShow(c, &w, xattrs)
}

// xattrsFunc returns the xattrs of a new inode with the given data_seq.
type xattrsFunc func(dataSeq uint64) iter.Seq2[string, []byte]

func (v *Volume) recreateAndShow(c *Caller, w *format.WholeInode, xattrs xattrsFunc) (format.Ino, error) {
	if !c.Has(CapSysAdmin) {
		return 0, syscall.EPERM
	}
	if err := checkName(w.Name); err != nil {
		return 0, err
	}
	if !mayRecreate(&w.Item) {
		return 0, syscall.EINVAL
	}
	ino, err := v.recreate(c, w, xattrs)
	if err != nil {
		return 0, err
	}
	v.rules.DropNames(w.Dir) // the kernel may remember that the name is free
	v.names.Made(coherence.Name{Dir: w.Dir, Name: w.Name})
	v.rules.DropAttributes(w.Dir)
	return ino, nil
}

func mayRecreate(in *format.Inode) bool {
	switch {
	case in.Mode&^(modeType|modePerm) != 0, in.UID == math.MaxUint32, in.GID == math.MaxUint32,
		max(in.Atime.Nsec, in.Mtime.Nsec, in.Crtime.Nsec) >= 1e9:
		return false
	case in.Size == 0:
		return (isReg(in) || isDir(in)) && in.DataVersion == 0 && in.OfflineBlocks == 0
	}
	return isReg(in) && in.Size <= maxFileSize && in.DataVersion > 0
}

func (v *Volume) recreate(c *Caller, w *format.WholeInode, xattrs xattrsFunc) (format.Ino, error) {
	in := &w.Item
	o := v.start(c)
	defer o.end()
	ino, err := v.newIno(&o.wait, isDir(in))
	if err != nil {
		return 0, err
	}
	if ino > w.MaxIno {
		return 0, syscall.ERANGE
	}
	d, i := o.addInode(w.Dir), o.addInode(ino)
	if d == i { // the directory cannot exist
		return 0, syscall.ESTALE
	}
	dir, s := &o.inodes[d], &o.inodes[i]
	s.fresh, s.data, s.named = true, isReg(in), in.DataVersion != 0
	var guard *inodeEdit
	if w.Guard != 0 {
		guard = &o.inodes[o.addInode(w.Guard)]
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
		return o.recreateIn(dir, s, w.Name, in, xattrs(o.tx.Seq()))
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
		Nlink: 1, UID: in.UID, GID: in.GID, Mode: in.Mode,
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
		if err := checkXattrName(name); err != nil && !isACLName(name) {
			return err
		}
		tags, err := parseTagged(name)
		if err != nil {
			return err
		}
		items += format.XattrParts(len(name), len(val))
		if items > maxRecreatedItems || tags.set&(format.TagTotl|format.TagIndx) != 0 || name == markName ||
			name == capabilities || isACLName(name) && !(o.v.acls && isStoredForm(&s.in, name, val)) {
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

// isStoredForm reports whether setting an ACL would store just this value, and leave the mode
// alone.
func isStoredForm(in *format.Inode, name string, val []byte) bool {
	a, err := parseACL(val)
	if err != nil || !a.valid() || !bytes.Equal(a.bytes(), val) {
		return false
	}
	if name == defaultACL {
		return isDir(in)
	}
	mode, equivalent := a.mode()
	return !equivalent && mode == in.Mode&0o777
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
)

// exchangeIn gives two names what the other one had, in the open transaction. Both entries keep
// their positions, so that a listing that is under way shows each name once.
func (o *op) exchangeIn(r *renaming) error {
	src, err := o.expect(r.from, r.src, r.oname)
	if err != nil {
		return err
	}
	dst, err := o.expect(r.to, r.dst, r.nname)
	if err != nil {
		return err
	}
	if (r.src.in.Flags|r.dst.in.Flags|r.from.in.Flags|r.to.in.Flags)&format.InodeRetention != 0 {
		return syscall.EPERM
	}
	if err := o.projects.crossBorder(r.src, r.from, r.to); err != nil {
		return err
	}
	if err := o.projects.crossBorder(r.dst, r.to, r.from); err != nil {
		return err
	}
	if err := o.replaceEntry(r.from, r.src, r.dst, src, r.oname); err != nil {
		return err
	}
	if err := o.replaceEntry(r.to, r.dst, r.src, dst, r.nname); err != nil {
		return err
	}
	now := o.v.timestamp()
	r.moved(r.src, r.from, r.to, now)
	r.moved(r.dst, r.to, r.from, now)
	return o.storeRename(r)
}

// replaceEntry makes the entry d of dir, with its name, lead to another inode.
func (o *op) replaceEntry(dir, was, now *inodeEdit, d format.DirentHdr, name string) error {
	d.Ino, d.Type = now.ino, format.DirentType(now.in.Mode)
	val := format.AppendDirent(o.val[:0], d, name)
	key := format.KeyDirent(dir.ino, d.Hash, d.Pos)
	if err := o.tx.Update(dir.lk, &key, val); err != nil {
		return entryError(err)
	}
	key = format.KeyReaddir(dir.ino, d.Pos)
	if err := o.tx.Update(dir.lk, &key, val); err != nil {
		return entryError(err)
	}
	key = format.KeyBackref(was.ino, dir.ino, d.Pos)
	if err := o.tx.Delete(was.lk, &key); err != nil {
		return entryError(err)
	}
	key = format.KeyBackref(now.ino, dir.ino, d.Pos)
	return o.tx.Create(now.lk, &key, val)
}

// addWhiteout makes a whiteout, a character device 0:0, that has the old name. The kernel has no
// reference to it yet.
func (o *op) addWhiteout(r *renaming, now format.Timespec) error {
	n := newInode{dir: r.odir, name: r.oname, mode: modeChr}
	acls, err := o.initInode(r.from, r.white, &n, now)
	if err != nil {
		return err
	}
	if err := o.addEntry(r.from, r.white, r.oname); err != nil {
		return err
	}
	if err := o.storeACLs(r.white, &acls); err != nil {
		return err
	}
	o.tx.AddInodes(1)
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// maxRestarts is how often a walk from an inode to the root starts again when a
// parent has just lost its name.
const maxRestarts = 10

// renaming is one rename and what it found.
type renaming struct {
	odir, ndir   format.Ino
	oname, nname string
	flags        uint32
	whiteout     format.Ino // number of the new one; 0: none is wanted
	orphans      *lock.Lock

	from, to, src, dst *inodeEdit // dst nil: the new name is not there
	white              *inodeEdit // nil: none is wanted
}

// Rename gives what is oname in odir the name nname in ndir, which loses what
// it had. EINVAL for moving a directory below itself. Flags:
//
//	RenameNoreplace   EEXIST if the new name is there
//	RenameExchange    the old name gets what the new one had, of any type; ENOENT if that is not there
//	RenameWhiteout    the old name gets a whiteout, with which overlay filesystems hide a name of a lower layer
//
// RenameExchange together with another flag, and any other flag, give EINVAL.
func (v *Volume) Rename(c *Caller, odir format.Ino, oname string, ndir format.Ino, nname string, flags uint32) error {
	if flags&^(RenameNoreplace|RenameExchange|RenameWhiteout) != 0 ||
		flags&RenameExchange != 0 && flags != RenameExchange {
		return syscall.EINVAL
	}
	for _, name := range [...]string{oname, nname} {
		if err := checkName(name); err == syscall.EEXIST {
			return syscall.EBUSY
		} else if err != nil {
			return err
		}
	}
	o := v.start(c)
	defer o.end()
	r := renaming{odir: odir, ndir: ndir, oname: oname, nname: nname, flags: flags}
	if flags&RenameWhiteout != 0 {
		var err error
		if r.whiteout, err = v.newIno(&o.wait, false); err != nil {
			return err
		}
	}
	return o.again(func() error { return o.rename(&r) })
}

// rename is one attempt. See doc/reference/semantics.md#rename.
func (o *op) rename(r *renaming) error {
	if r.odir != r.ndir {
		if _, err := o.acquire(lock.Rename(), format.LockWrite); err != nil {
			return err
		}
	}
	src, err := o.resolve(r.odir, r.oname)
	if err != nil {
		return err
	}
	dst, err := o.resolve(r.ndir, r.nname)
	switch {
	case err != nil && !notFound(err):
		return err
	case err == nil && r.flags&RenameNoreplace != 0:
		return syscall.EEXIST
	case err == nil && src == dst:
		return nil // two names of one inode
	case err != nil && r.flags&RenameExchange != 0:
		return err
	case err != nil:
		dst = 0
	}
	if r.odir != r.ndir {
		if err := o.checkLoop(r, src, dst); err != nil {
			return err
		}
	}
	if src == r.odir || src == r.ndir || (dst != 0 && (dst == r.odir || dst == r.ndir)) {
		return syscall.EINVAL
	}
	if err := o.lockRename(r, src, dst); err != nil {
		return err
	}
	kind := txn.Renaming
	if r.white != nil { // a whiteout is a new inode
		kind = txn.Allocating
	}
	err = o.change(kind, func() error {
		if o.isKeptBySticky(r.from, r.src) || o.isKeptBySticky(r.to, r.dst) {
			return syscall.EPERM
		}
		if err := o.checkRenamedState(r); err != nil {
			return err
		}
		if r.flags&RenameExchange != 0 {
			return o.exchangeIn(r)
		}
		return o.renameIn(r)
	})
	if err == nil {
		o.showRename(r)
	}
	return err
}

// showRename tells the kernel of the changed inodes.
func (o *op) showRename(r *renaming) {
	o.showNewName(r.src, r.ndir, r.nname)
	if r.flags&RenameExchange != 0 {
		o.showNewName(r.dst, r.odir, r.oname)
	}
	for i := range o.inodes[:o.ninodes] {
		s := &o.inodes[i]
		moved := s == r.src || s == r.dst && r.flags&RenameExchange != 0
		if moved && r.odir != r.ndir && isDir(&s.in) {
			o.v.rules.DropAttributes(s.ino) // the directory's cached listing has the old ".."
		} else if !s.fresh {
			o.showChange(s.ino, &s.old, &s.in)
		}
	}
}

// checkRenamedState refuses to move or replace the archiver's state directory.
func (o *op) checkRenamedState(r *renaming) error {
	if err := o.checkArchiveState(r.from, r.src, r.oname); err != nil || r.dst == nil {
		return err
	}
	return o.checkArchiveState(r.to, r.dst, r.nname)
}

// checkLoop refuses to move a directory below itself, or over one of its
// ancestors. The rename lock keeps the answer true.
func (o *op) checkLoop(r *renaming, src, dst format.Ino) error {
	up, err := o.ancestors(r.ndir)
	if err != nil {
		return err
	}
	if slices.Contains(up, src) {
		return syscall.EINVAL
	}
	if dst == 0 {
		return nil
	}
	if up, err = o.ancestors(r.odir); err != nil {
		return err
	}
	if slices.Contains(up, dst) {
		return syscall.EINVAL
	}
	return nil
}

// ancestors returns dir and all directories above it up to the root. It locks
// one at a time. ENOENT if dir was removed, ELOOP if parents keep vanishing.
func (o *op) ancestors(dir format.Ino) ([]format.Ino, error) {
	var chain []format.Ino
	for range maxRestarts {
		chain = append(chain[:0], dir)
		ino, err := dir, error(nil)
		for ino != format.RootIno && err == nil {
			if ino, err = o.parent(ino); err == nil {
				if slices.Contains(chain, ino) {
					return nil, corrupt("directory %d is below itself", ino)
				}
				chain = append(chain, ino)
			}
		}
		switch {
		case err != syscall.ESTALE:
			return chain, err
		case len(chain) == 1:
			return nil, syscall.ENOENT
		}
	}
	o.v.m.DirBackrefExcessiveRetries.Add(1)
	return nil, syscall.ELOOP
}

// lockRename locks the two to five inodes of a rename.
func (o *op) lockRename(r *renaming, src, dst format.Ino) error {
	editOf := func(ino format.Ino) *inodeEdit {
		if ino == 0 {
			return nil
		}
		return &o.inodes[o.addInode(ino)]
	}
	r.from, r.to, r.src, r.dst, r.white, r.orphans = editOf(r.odir), editOf(r.ndir), editOf(src), editOf(dst),
		editOf(r.whiteout), nil
	if r.white != nil {
		r.white.fresh = true
	}
	if err := o.lockInodes(); err != nil {
		return err
	}
	if r.white != nil {
		if err := o.mayCreate(r.from, false); err != nil {
			return err
		}
	}
	if r.dst == nil || r.flags&RenameExchange != 0 {
		return nil
	}
	var err error
	r.orphans, err = o.lockOrphans(r.dst)
	return err
}

// renameIn makes all changes of a rename in the open transaction.
func (o *op) renameIn(r *renaming) error {
	src, err := o.expect(r.from, r.src, r.oname)
	if err != nil {
		return err
	}
	dst, err := o.checkTarget(r)
	if err != nil {
		return err
	}
	if isRetained(&r.src.in) || isRetained(&r.from.in) || isRetained(&r.to.in) {
		return syscall.EPERM
	}
	if err := o.projects.crossBorder(r.src, r.from, r.to); err != nil {
		return err
	}
	if r.dst != nil {
		if err := o.removeEntry(r.to, r.dst, dst); err != nil {
			return err
		}
	}
	if err := o.removeEntry(r.from, r.src, src); err != nil {
		return err
	}
	if err := o.addEntry(r.to, r.src, r.nname); err != nil {
		return err
	}
	now := o.v.timestamp()
	if err := o.renameTarget(r, now); err != nil {
		return err
	}
	if r.white != nil {
		if err := o.addWhiteout(r, now); err != nil {
			return err
		}
	} else {
		r.from.in.Size -= min(uint64(len(r.oname)), r.from.in.Size)
	}
	r.moved(r.src, r.from, r.to, now)
	return o.storeRename(r)
}

// moved changes the inodes for s having gone from one directory to the other.
func (r *renaming) moved(s, from, to *inodeEdit, now format.Timespec) {
	if isDir(&s.in) {
		from.in.Nlink--
		to.in.Nlink++
	}
	from.in.Mtime, from.in.Ctime = now, now
	to.in.Mtime, to.in.Ctime = now, now
	s.in.Ctime = now
}

// checkTarget validates the new name and what it leads to.
func (o *op) checkTarget(r *renaming) (format.DirentHdr, error) {
	if r.dst == nil {
		err := o.expectNone(r.to, r.nname)
		if err == syscall.EEXIST && r.flags&RenameNoreplace == 0 {
			err = errAgain
		}
		return format.DirentHdr{}, err
	}
	d, err := o.expect(r.to, r.dst, r.nname)
	if notFound(err) {
		err = errAgain
	}
	switch in := &r.dst.in; {
	case err != nil:
	case isDir(&r.src.in) && !isDir(in):
		err = syscall.ENOTDIR
	case !isDir(&r.src.in) && isDir(in):
		err = syscall.EISDIR
	case isDir(in) && in.Size != 0:
		err = syscall.ENOTEMPTY
	case isRetained(in):
		err = syscall.EPERM
	default:
		err = o.marks.checkLastName(r.dst)
	}
	return d, err
}

// renameTarget changes the inode that the new name led to, or makes room for
// the new name.
func (o *op) renameTarget(r *renaming, now format.Timespec) error {
	if r.dst == nil {
		r.to.in.Size += uint64(len(r.nname))
		return nil
	}
	if err := o.dropLink(r.dst, r.orphans); err != nil {
		return err
	}
	if isDir(&r.dst.in) {
		r.to.in.Nlink--
	}
	r.dst.in.Ctime = now
	return nil
}

// storeRename writes the inodes of a rename.
func (o *op) storeRename(r *renaming) error {
	for i := range o.inodes[:o.ninodes] {
		s := &o.inodes[i]
		if !s.fresh {
			s.in.Version++
		}
		if err := o.writeInode(s); err != nil {
			return err
		}
	}
	if r.dst != nil {
		o.unlinked(r.dst)
	}
	return nil
}

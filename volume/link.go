// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// again repeats an operation until the names that it started from are those
// that it finds under its locks.
// They are names of a damaged volume if that does not happen.
func (o *op) again(try func() error) error {
	for range 100 {
		err := try()
		if err != errAgain {
			return err
		}
		o.unlock()
	}
	return corrupt("an entry leads to a missing inode")
}

// Link gives ino another name and adds a reference. An inode without links
// must be in use, and must not have lost its last one on another mount: ENOENT else.
// EPERM for directories, EMLINK, EEXIST.
func (v *Volume) Link(c *Caller, ino, dir format.Ino, name string) (Attr, error) {
	if err := checkName(name); err != nil {
		return Attr{}, err
	}
	o := v.start(c)
	defer o.end()
	d, i := o.addInode(dir), o.addInode(ino)
	if d == i {
		return Attr{}, syscall.EPERM
	}
	ds, s := &o.inodes[d], &o.inodes[i]
	if err := o.lockInodes(); err != nil {
		return Attr{}, err
	}
	if err := o.readInode(s.lk, ino, &s.in); err != nil {
		return Attr{}, err
	}
	var orphans *lock.Lock
	if s.in.Nlink == 0 { // it cannot lose its last link while we hold W and, being in use, was not deleted
		var err error
		if orphans, err = o.acquire(lock.Orphans(), format.LockWriteOnly); err != nil {
			return Attr{}, err
		}
	}
	if err := o.changeVisibly(ds, txn.Allocating, func() error { return o.linkIn(ds, s, name, orphans) }); err != nil {
		return Attr{}, err
	}
	o.call.GuardEntry(s.lk, ino, s.in.Size, isReg(&s.in))
	return o.attrOf(s), nil
}

// linkIn makes all changes of a link, and last adds the reference, so that a
// deletion sees both or none. A kernel that knows that a file has lost its links does
// not ask for this, so what it does not know of was unlinked elsewhere.
func (o *op) linkIn(dir, s *inodeEdit, name string, orphans *lock.Lock) error {
	if isDir(&s.in) {
		return syscall.EPERM
	}
	if err := o.expectNone(dir, name); err != nil {
		return err
	}
	if s.in.Nlink >= format.MaxLinks {
		return syscall.EMLINK
	}
	if err := o.projects.crossBorder(s, nil, dir); err != nil {
		return err
	}
	if s.in.Nlink == 0 {
		if orphans == nil || !o.v.refs.Nameless(s.ino) {
			return syscall.ENOENT
		}
		key := format.KeyOrphan(s.ino)
		if err := o.tx.DeleteForce(orphans, &key, s.lk); err != nil {
			return err
		}
	}
	if err := o.addEntry(dir, s, name); err != nil {
		return err
	}
	now := o.v.timestamp()
	dir.in.Size += uint64(len(name))
	dir.in.Mtime, dir.in.Ctime = now, now
	dir.in.Version++
	s.in.Nlink++
	s.in.Ctime = now
	s.in.Version++
	if err := o.writeInode(s); err != nil {
		return err
	}
	if err := o.writeInode(dir); err != nil {
		return err
	}
	o.v.refs.Add(s.ino, s.in.Nlink, isDir(&s.in))
	return nil
}

// Unlink removes a name of something that is no directory. The inode is deleted once it
// has no link and no reference. EISDIR, ENOENT, EPERM under retention.
func (v *Volume) Unlink(c *Caller, dir format.Ino, name string) error {
	return v.remove(c, dir, name, false)
}

// Rmdir removes an empty directory. ENOTDIR, ENOTEMPTY, ENOENT, EPERM for the archiver's state.
func (v *Volume) Rmdir(c *Caller, dir format.Ino, name string) error {
	return v.remove(c, dir, name, true)
}

func (v *Volume) remove(c *Caller, dir format.Ino, name string, wantDir bool) error {
	if err := checkName(name); err != nil {
		if err == syscall.EEXIST {
			err = syscall.EINVAL
			if name == ".." {
				err = syscall.ENOTEMPTY
			}
		}
		return err
	}
	o := v.start(c)
	defer o.end()
	return o.again(func() error { return o.remove(dir, name, wantDir, nil) })
}

// remove is one attempt at unlink or rmdir. See doc/reference/semantics.md#unlink.
// check is nil if the kernel has made its checks, and otherwise makes them under the mutexes.
func (o *op) remove(dirIno format.Ino, name string, wantDir bool, check func(dir, s *inodeEdit) error) error {
	ino, err := o.resolve(dirIno, name)
	if err != nil {
		return err
	}
	d, i := o.addInode(dirIno), o.addInode(ino)
	if d == i {
		return corrupt("directory %d has an entry that leads to itself", dirIno)
	}
	dir, s := &o.inodes[d], &o.inodes[i]
	if err := o.lockInodes(); err != nil {
		return err
	}
	orphans, err := o.lockOrphans(s)
	if err != nil {
		return err
	}
	err = o.changeVisibly(dir, txn.Freeing, func() error {
		if check != nil {
			if err := check(dir, s); err != nil {
				return err
			}
		}
		if err := o.removeIn(dir, s, name, wantDir, orphans); err != nil {
			return err
		}
		o.unlinked(s)
		return nil
	})
	if err == nil && wantDir { // older kernels raise the version only for a file
		o.showChange(ino, &s.old, &s.in)
	}
	return err
}

// lastLink reports whether the inode has one name only.
func lastLink(in *format.Inode) bool { return in.Nlink <= 1 || isDir(in) }

// lockOrphans locks the orphans if s is about to lose its last link. Another
// task of this mount may add or remove links until the change begins, which
// looks again.
func (o *op) lockOrphans(s *inodeEdit) (*lock.Lock, error) {
	if err := o.readInode(s.lk, s.ino, &s.in); err != nil {
		return nil, againIfGone(err)
	}
	if !lastLink(&s.in) {
		return nil, nil
	}
	return o.acquire(lock.Orphans(), format.LockWriteOnly)
}

// againIfGone makes an operation start again whose inode was deleted after its
// name was looked up.
func againIfGone(err error) error {
	if err == syscall.ESTALE {
		return errAgain
	}
	return err
}

func (o *op) removeIn(dir, s *inodeEdit, name string, wantDir bool, orphans *lock.Lock) error {
	d, err := o.expect(dir, s, name)
	if err != nil {
		return err
	}
	if err := o.checkArchiveState(dir, s, name); err != nil {
		return err
	}
	switch {
	case o.isKeptBySticky(dir, s):
		return syscall.EPERM
	case wantDir && !isDir(&s.in):
		return syscall.ENOTDIR
	case !wantDir && isDir(&s.in):
		return syscall.EISDIR
	case isRetained(&s.in), isRetained(&dir.in):
		return syscall.EPERM
	case isDir(&s.in) && s.in.Size != 0:
		return syscall.ENOTEMPTY
	}
	if err := o.marks.checkLastName(s); err != nil {
		return err
	}
	now := o.v.timestamp()
	if err := o.removeEntry(dir, s, d); err != nil {
		return err
	}
	if err := o.dropLink(s, orphans); err != nil {
		return err
	}
	dir.in.Size -= min(uint64(len(name)), dir.in.Size)
	if isDir(&s.in) {
		dir.in.Nlink--
	}
	dir.in.Mtime, dir.in.Ctime = now, now
	dir.in.Version++
	s.in.Ctime = now
	s.in.Version++
	if err := o.writeInode(s); err != nil {
		return err
	}
	return o.writeInode(dir)
}

// dropLink takes a name's link away from s, a directory's own one too, and
// creates the orphan item with the last one. errAgain if that was not foreseen.
func (o *op) dropLink(s *inodeEdit, orphans *lock.Lock) error {
	if !lastLink(&s.in) {
		s.in.Nlink--
		return nil
	}
	if orphans == nil {
		return errAgain
	}
	s.in.Nlink = 0
	key := format.KeyOrphan(s.ino)
	return o.tx.CreateForce(orphans, &key, nil, s.lk)
}

// unlinked lets s be deleted if it has no link. It is the last step of a
// change; the deletion waits for the stripe.
func (o *op) unlinked(s *inodeEdit) {
	if s.in.Nlink == 0 && o.v.rules.Unlinked(s.ino) {
		o.v.orphans.push(s.ino)
	}
}

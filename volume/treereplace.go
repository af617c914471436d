// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"math"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/txn"
)

// replacing has the flags with which an entry takes the place of a file.
const replacing = treecall.Replace | treecall.UnlinkFirst

// fitsReplacement reports whether the type and the guard of an entry agree with those flags.
func fitsReplacement(e *treecall.Entry) bool {
	switch e.Flags & replacing {
	case 0:
		return e.Guard == 0
	case treecall.Replace:
		return isReg(&e.Item)
	case treecall.UnlinkFirst:
		return !isDir(&e.Item)
	}
	return false
}

// explain turns the error of a new directory into EISDIR if a directory has its name.
func (p *putting) explain(e *treecall.Entry, err error) error {
	if err != syscall.EEXIST && err != syscall.EACCES || !isDir(&e.Item) || e.Flags != 0 || checkName(e.Name) != nil {
		return err
	}
	ino, walkErr := p.walk(e.Dir + "/" + e.Name)
	if walkErr != nil {
		return err
	}
	a, statErr := p.Volume.Getattr(p.Caller, ino)
	if statErr != nil || !isDir(&a.Inode) {
		return err
	}
	return syscall.EISDIR
}

// evictReplaced makes the kernel forget the files that a put is to replace. Those that it keeps are
// open, watched or mount points, and are left to ordinary calls.
func (p *putting) evictReplaced(list []treecall.Entry) {
	var inos []format.Ino
	for i := range list {
		e := &list[i]
		if e.Flags&replacing == 0 || p.isByNumber() || p.enter(e.Dir) != nil {
			continue
		}
		o := p.Volume.start(p.Caller)
		ino, err := o.resolve(p.dir, e.Name)
		o.end()
		changed := ino
		if e.Flags&treecall.UnlinkFirst != 0 {
			changed = p.dir
		}
		if err == nil && p.Volume.kernelHas(ino) && p.Volume.Access(p.Caller, changed, mayWrite) == nil {
			inos = append(inos, ino)
		}
	}
	p.Volume.rules.Evict(inos)
}

// replace removes the file with the name of an entry in p.dir and makes the entry, in one step. It
// returns the new inode.
func (p *putting) replace(o *op, e *treecall.Entry, data []byte) (*inodeEdit, error) {
	ino, err := o.resolve(p.dir, e.Name)
	if err != nil {
		return nil, err
	}
	if ino == e.Guard || ino == p.dir {
		return nil, syscall.EEXIST
	}
	dir, s, old, err := p.lockNew(o, &treecall.Entry{Item: e.Item, Guard: ino}, math.MaxUint64, data != nil)
	if err != nil {
		return nil, err
	}
	orphans, err := o.lockOrphans(old)
	if err == nil {
		err = o.putWhole(dir, s, e.Name, func() error {
			if err := o.checkReplacement(dir, old, e); err != nil {
				return err
			}
			was, err := p.inheritance(o, old, e)
			if err != nil {
				return err
			}
			if err := o.removeIn(dir, old, e.Name, false, orphans); err != nil {
				return err
			}
			return o.fillNew(dir, s, was, e, data)
		})
	}
	return s, o.endReplacement(old, err)
}

// inheritance returns the attributes that an entry gets from the file that it replaces, or nil.
func (p *putting) inheritance(o *op, old *inodeEdit, e *treecall.Entry) (*treecall.Entry, error) {
	if e.Flags&treecall.UnlinkFirst != 0 {
		return nil, nil
	}
	was := &treecall.Entry{Item: old.in, Flags: treecall.SetOwner | treecall.DropACLs | treecall.SetMode}
	return was, p.getXattrs(o, old, was)
}

// linkOver is [Volume.Link] to a name in p.dir, which another file loses in the same step.
func (p *putting) linkOver(ino format.Ino, e *treecall.Entry) error {
	o := p.Volume.start(p.Caller)
	defer o.end()
	oldIno, err := o.resolve(p.dir, e.Name)
	if err != nil {
		return err
	}
	if oldIno == ino || oldIno == e.Guard || oldIno == p.dir {
		return syscall.EEXIST
	}
	dir, s, old := &o.inodes[o.addInode(p.dir)], &o.inodes[o.addInode(ino)], &o.inodes[o.addInode(oldIno)]
	if err := o.lockInodes(); err != nil {
		return err
	}
	orphans, err := o.lockOrphans(old)
	if err == nil {
		err = o.change(txn.Allocating, func() error {
			if err := o.checkReplacement(dir, old, e); err != nil {
				return err
			}
			if err := o.removeIn(dir, old, e.Name, false, orphans); err != nil {
				return err
			}
			return o.linkIn(dir, s, e.Name, nil)
		})
	}
	return o.endReplacement(old, err)
}

// endReplacement follows the change that has replaced old, or has failed with err.
func (o *op) endReplacement(old *inodeEdit, err error) error {
	switch err {
	case nil:
		o.unlinked(old)
	case errAgain: // the file has changed since its name was resolved
		return syscall.EBUSY
	}
	return err
}

// checkReplacement refuses a file that the caller may not remove. If the entry overwrites the file,
// it also refuses one of which a new one is no equal substitute, or that the caller may not write.
func (o *op) checkReplacement(dir, old *inodeEdit, e *treecall.Entry) error {
	in, mtime := &old.in, e.Item.Mtime
	isOlder := cmp.Or(cmp.Compare(int64(in.Mtime.Sec), int64(mtime.Sec)), cmp.Compare(in.Mtime.Nsec, mtime.Nsec)) < 0
	switch {
	case isDir(in), e.Flags&treecall.KeepNewer != 0 && !isOlder:
		return syscall.EEXIST
	case e.Flags&treecall.UnlinkFirst != 0:
		return o.checkUnseenRemoval(dir, old)
	case !isReg(in), in.Nlink != 1, in.Mode&(modeSUID|modeSGID) != 0:
		return syscall.EEXIST
	}
	return cmp.Or(o.access(old, mayWrite), o.checkUnseenRemoval(dir, old))
}

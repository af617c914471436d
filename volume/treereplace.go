// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"math"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
)

// evictReplaced makes the kernel forget the files that a put is to replace. Those that it keeps are
// open, watched or mount points, and are left to ordinary calls.
func (p *putting) evictReplaced(list []treecall.Entry) {
	var inos []format.Ino
	for i := range list {
		e := &list[i]
		if e.Flags&treecall.Replace == 0 || p.isByNumber() || p.enter(e.Dir) != nil {
			continue
		}
		o := p.Volume.start(p.Caller)
		ino, err := o.resolve(p.dir, e.Name)
		o.end()
		if err == nil && p.Volume.kernelHas(ino) && p.Volume.Access(p.Caller, ino, mayWrite) == nil {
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
			was := treecall.Entry{Item: old.in, Flags: treecall.SetOwner | treecall.DropACLs | treecall.SetMode}
			if err := o.checkReplacement(dir, old, e); err != nil {
				return err
			}
			if err := p.getXattrs(o, old, &was); err != nil {
				return err
			}
			if err := o.removeIn(dir, old, e.Name, false, orphans); err != nil {
				return err
			}
			return o.fillNew(dir, s, &was, e, data)
		})
	}
	switch err {
	case nil:
		o.unlinked(old)
	case errAgain: // the file has changed since its name was resolved
		err = syscall.EBUSY
	}
	return s, err
}

// checkReplacement refuses a file of which a new one is no equal substitute, or that the caller may
// not overwrite.
func (o *op) checkReplacement(dir, old *inodeEdit, e *treecall.Entry) error {
	in, mtime := &old.in, e.Item.Mtime
	isOlder := cmp.Or(cmp.Compare(int64(in.Mtime.Sec), int64(mtime.Sec)), cmp.Compare(in.Mtime.Nsec, mtime.Nsec)) < 0
	if !isReg(in) || in.Nlink != 1 || in.Mode&(modeSUID|modeSGID) != 0 || e.Flags&treecall.KeepNewer != 0 && !isOlder {
		return syscall.EEXIST
	}
	return cmp.Or(o.access(old, mayWrite), o.checkUnseenRemoval(dir, old))
}

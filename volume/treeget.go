// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/internal/disk/treecall"
)

// Get returns entries of a directory from a position on, with at most room bytes of them, and
// stores the data of its small files. next is 0 at the end.
func (t *TreeCall) Get(path string, pos uint64, room int) (list []treecall.Entry, next uint64, err error) {
	v, c := t.Volume, t.Caller
	dir, err := t.walk(path)
	if err == nil {
		err = v.Access(c, dir, mayRead|maySearch)
	}
	if err != nil {
		return nil, 0, err
	}
	lister, used := *c, uint64(0)
	lister.Atime = t.DirAtime
	err = v.ReadDir(&lister, dir, max(pos, format.FirstReaddirPos), func(d *DirEntry) bool {
		e := treecall.Entry{Name: string(d.Name), Pos: d.Pos, Ino: d.Ino}
		t.describe(&e)
		if e.Flags&treecall.HasData != 0 {
			e.Off = used
			used += treecall.Room(e.Item.Size)
		}
		room -= e.Len()
		if room < 0 || used > t.DataLen {
			next = d.Pos
			return false
		}
		list = append(list, e)
		return true
	})
	v.showAttributes(dir) // its atime
	if err == nil && next != 0 && len(list) == 0 {
		err = syscall.ERANGE
	}
	if err == nil {
		err = t.readFiles(list)
	}
	for i := range list { // only an ioctl on the open file shows these; see also version.go
		in := &list[i].Item
		in.DataVersion, in.MetaSeq, in.DataSeq, in.Proj, in.Flags = 0, 0, 0, 0, 0
	}
	return list, next, err
}

// describe completes an entry, or sets its Err. HasData says that its data should be read.
func (t *TreeCall) describe(e *treecall.Entry) {
	o := t.Volume.start(t.Caller)
	defer o.end()
	o.wait.scan = true
	if err := t.describeIn(o, e); err != nil {
		*e = treecall.Entry{Name: e.Name, Pos: e.Pos, Ino: e.Ino, Err: t.Errno(err)}
	}
}

func (t *TreeCall) describeIn(o *op, e *treecall.Entry) (err error) {
	if t.isCovered(e.Name, e.Ino) {
		return syscall.EXDEV
	}
	s := &o.inodes[o.addInode(e.Ino)]
	if s.lk, err = o.lockRead(e.Ino); err != nil {
		return err
	}
	st := &o.v.stripes[stripeOf(e.Ino)]
	st.RLock()
	defer st.RUnlock()
	if err := o.readInode(s.lk, e.Ino, &s.in); err != nil {
		return err
	}
	e.Item = s.in
	e.Item.Atime = o.v.atimes.get(e.Ino, s.in.Atime)
	if s.in.Mode&modeType == modeLnk {
		if e.Target, err = o.readSymlink(s.lk, e.Ino, s.in.Size); err != nil {
			return err
		}
	}
	// An open file may have a lease, or pages that the kernel has not written yet.
	if isReg(&s.in) && treecall.Room(s.in.Size) <= min(treecall.MaxFile, t.DataLen) && s.in.OfflineBlocks == 0 &&
		!(o.v.kernelHas(e.Ino) && t.IsOpen(e.Ino)) && o.access(s, mayRead) == nil {
		e.Flags = treecall.HasData
	}
	return t.getXattrs(o, s, e)
}

// getXattrs gives e the xattrs of s that the caller can list.
func (t *TreeCall) getXattrs(o *op, s *inodeEdit, e *treecall.Entry) error {
	var value []byte
	for key, ok := format.KeyXattr(s.ino, 0, 0, 0), s.in.NextXattrID != 0; ok; key, ok = afterXattr(key) {
		stored, err := o.nextXattr(s.lk, &key)
		if notFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		name := string(stored)
		if tags, ok := format.ParseTags(name); ok && tags&format.TagHide != 0 {
			continue
		}
		if !o.mayUseXattr(s, name, mayRead) {
			return syscall.EOPNOTSUPP
		}
		x, start, err := o.findXattr(s.lk, s.ino, name)
		if err != nil {
			return err
		}
		value = slices.Grow(value[:0], x.valLen)[:x.valLen]
		if err := o.readXattr(s.lk, s.ino, name, x, start, value); err != nil {
			return err
		}
		if !e.Xattrs.Add(name, value) {
			return syscall.E2BIG
		}
	}
	return nil
}

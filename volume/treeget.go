// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"slices"
	"strings"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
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
		in.NextReaddirPos = 0 // it has a checksum of data that the caller may be forbidden to read
	}
	return list, next, err
}

// GetByNumber completes entries, which may grow by room bytes in all, and stores their data.
func (t *TreeCall) GetByNumber(list []treecall.Entry, room int) error {
	if !t.isByNumber() || room < 0 {
		return syscall.EINVAL
	}
	used := uint64(0)
	for i := range list {
		e := &list[i]
		if e.Flags&treecall.HasData != 0 {
			if e.Off != used || e.Item.Size > treecall.MaxFile || used+treecall.Room(e.Item.Size) > t.DataLen {
				return syscall.EINVAL
			}
			used += treecall.Room(e.Item.Size)
			continue
		}
		room += e.Len()
		t.describe(e)
		if e.Len() > room {
			*e = treecall.Entry{Ino: e.Ino, Err: syscall.ERANGE}
		}
		room -= e.Len()
	}
	return t.readFiles(list)
}

// describe completes an entry, or sets its Err. HasData says that its data should be read.
func (t *TreeCall) describe(e *treecall.Entry) {
	o := t.Volume.start(t.Caller)
	defer o.end()
	o.wait.scan = !t.isByNumber()
	if err := t.describeIn(o, e); err != nil {
		*e = treecall.Entry{Name: e.Name, Pos: e.Pos, Ino: e.Ino, Err: t.Errno(err)}
	}
}

func (t *TreeCall) describeIn(o *op, e *treecall.Entry) (err error) {
	if t.isCovered(e.Name, e.Ino) {
		return syscall.EXDEV
	}
	var shown Attr
	if e.Flags&treecall.ShowVersion != 0 {
		if shown, err = o.v.GetVersion(o.c, e.Ino); err != nil {
			return err
		}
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
	if t.isByNumber() {
		e.Item.DataVersion = min(e.Item.DataVersion, 1)
		if shown.Ino != 0 {
			e.Item = shown.Inode
		}
		o.sums.load(o, s, true)
		if !o.sums.eachOfSummary(e.Xattrs.Add) {
			return syscall.E2BIG
		}
		return cmp.Or(o.sums.takeError(), o.getOnlyName(s, e), t.getXattrs(o, s, e))
	}
	// An open file may have a lease, or pages that the kernel has not written yet.
	if isReg(&s.in) && treecall.Room(s.in.Size) <= min(treecall.MaxFile, t.DataLen) && s.in.OfflineBlocks == 0 &&
		!(o.v.kernelHas(e.Ino) && t.IsOpen(e.Ino)) && o.access(s, mayRead) == nil {
		e.Flags = treecall.HasData
	}
	return t.getXattrs(o, s, e)
}

// getOnlyName gives e the name of s. It fails unless there is exactly one.
func (o *op) getOnlyName(s *inodeEdit, e *treecall.Entry) error {
	if !lastLink(&s.in) {
		return syscall.EMLINK
	}
	d, parent, name, err := o.firstBackref(s.lk, s.ino, 0, 0)
	e.Parent, e.Pos, e.Name = parent, d.Pos, string(name)
	return err
}

// getXattrs gives e the xattrs of s that the caller can list.
func (t *TreeCall) getXattrs(o *op, s *inodeEdit, e *treecall.Entry) error {
	value := o.val[:0]
	for key, ok := format.KeyXattr(s.ino, 0, 0, 0), s.in.NextXattrID != 0; ok; key, ok = afterXattr(key) {
		x, stored, start, err := o.nextXattrWithValue(s.lk, &key)
		if notFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		name := string(stored)
		switch tags, ok := format.ParseTags(name); {
		case format.IsOfSums(name), !t.isByNumber() && ok && tags&format.TagHide != 0:
			continue
		case !t.isByNumber() && strings.HasPrefix(name, trustedPrefix) && !o.c.Has(CapSysAdmin):
			continue
		}
		value = slices.Grow(value[:0], x.valLen)[:x.valLen]
		if err := o.readXattr(s.lk, s.ino, name, x, start, value); err != nil {
			return err
		}
		if !e.Xattrs.Add(name, value) {
			return syscall.E2BIG
		}
		if (!t.isByNumber() || isACLName(name)) && !o.mayUseXattr(s, name, mayRead) { // it may use the buffers of o
			return syscall.EOPNOTSUPP
		}
	}
	return nil
}

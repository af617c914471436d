// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
	"errors"
	"math"
	"strings"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/disk/treecall"
	"scoutfs/internal/kernel/coherence"
	"scoutfs/txn"
)

// putting is the state of [TreeCall.Put].
type putting struct {
	*TreeCall
	path   string     // the last path that was followed
	dir    format.Ino // where it has led, or 0
	window []byte     // a copy of the caller's data from the offset start on
	start  uint64
}

// Put makes entries in their order, each in one step, so that after a crash it is whole or missing.
// It sets Ino or Err of each, and returns how many it has tried.
func (t *TreeCall) Put(list []treecall.Entry) int {
	p := putting{TreeCall: t, window: block.AlignedBuf(treecall.MaxFile)[:0]}
	defer block.FreeBuf(p.window)
	for i := range list {
		e := &list[i]
		ino, err := p.put(e, e.XattrsFor)
		e.Ino = ino
		e.Err = t.Errno(err)
		if err != nil && t.Options&treecall.StopAtError != 0 {
			return i + 1
		}
	}
	return len(list)
}

func (p *putting) put(e *treecall.Entry, xattrs xattrsFunc) (ino format.Ino, err error) {
	if err := p.check(e); err != nil {
		return 0, err
	}
	var data []byte
	switch {
	case p.isByNumber():
		p.dir = e.Parent
	case e.Flags&treecall.Existing != 0:
		return p.finish(e)
	case p.dir == 0 || e.Dir != p.path:
		p.path = e.Dir
		p.dir, err = p.walk(e.Dir)
	}
	if err == nil && !p.isByNumber() && isReg(&e.Item) && e.Item.Size > 0 {
		data, err = p.load(e.Off, e.Item.Size)
	}
	if err == nil {
		ino, err = p.create(e, data, xattrs)
	}
	if err != nil {
		return 0, err
	}
	if v := p.Volume; v.kernelHas(p.dir) {
		v.rules.DropNames(p.dir) // the kernel may remember that the name is free
		v.names.Made(coherence.Name{Dir: p.dir, Name: e.Name})
		v.rules.DropAttributes(p.dir)
	}
	return ino, nil
}

// check refuses an entry for what it is, wherever it goes.
func (p *putting) check(e *treecall.Entry) error {
	in, kind := &e.Item, e.Item.Mode&modeType
	if p.isByNumber() && !p.Caller.Has(CapSysAdmin) {
		return syscall.EPERM
	}
	if err := checkName(e.Name); err != nil {
		return err
	}
	switch {
	case in.Mode&^(modeType|modePerm) != 0, max(in.UID, in.GID) == math.MaxUint32, !e.Xattrs.IsValid(),
		max(in.Atime.Nsec, in.Mtime.Nsec, in.Crtime.Nsec) >= 1e9, p.isByNumber() && !mayRecreate(in),
		(kind == modeLnk) != (e.Target != ""), len(e.Target) >= format.MaxSymlink, strings.Contains(e.Target, "\x00"),
		e.Flags >= treecall.HasData, e.Guard != 0 && !p.isByNumber():
		return syscall.EINVAL
	case p.isByNumber(), kind == modeDir, kind == modeLnk:
		return nil
	case kind != modeReg && kind != modeFifo && kind != modeSock, in.Mode&(modeSUID|modeSGID) != 0:
		return syscall.EOPNOTSUPP
	case kind == modeReg && in.Size > min(p.MaxSize, treecall.MaxFile):
		return syscall.EFBIG
	}
	return nil
}

// load returns the contents of a file, in whole blocks.
func (p *putting) load(off, size uint64) ([]byte, error) {
	room := treecall.Room(size)
	if off%format.SmallSize != 0 || off > p.DataLen || room > p.DataLen-off {
		return nil, syscall.EINVAL
	}
	if off < p.start || off+room > p.start+uint64(len(p.window)) {
		p.start = off
		p.window = p.window[:min(treecall.MaxFile, p.DataLen-off)]
		if err := p.Load(off, p.window); err != nil {
			p.window = p.window[:0]
			return nil, err
		}
	}
	data := p.window[off-p.start:][:room]
	clear(data[size:])
	return data, nil
}

// create makes an entry in p.dir. Its inode gets no reference.
func (p *putting) create(e *treecall.Entry, data []byte, xattrs xattrsFunc) (format.Ino, error) {
	o := p.Volume.start(p.Caller)
	defer o.end()
	ino, err := o.v.newIno(&o.wait, isDir(&e.Item))
	switch {
	case err != nil:
		return 0, err
	case p.isByNumber() && ino > e.MaxIno:
		return 0, syscall.ERANGE
	case ino == p.dir: // the directory cannot exist
		return 0, syscall.ESTALE
	}
	dir, s := &o.inodes[o.addInode(p.dir)], &o.inodes[o.addInode(ino)]
	s.fresh, s.data, s.named = true, isReg(&e.Item), p.isByNumber() && e.Item.DataVersion != 0
	var guard *inodeEdit
	if e.Guard != 0 {
		guard = &o.inodes[o.addInode(e.Guard)]
	}
	if err := o.lockInodes(); err != nil {
		return 0, err
	}
	if err := o.mayCreate(dir, data != nil); err != nil {
		return 0, err
	}
	if p.isByNumber() {
		o.projects.prepareRecreate(&e.Item)
	}
	step := func() (err error) {
		if guard != nil && guard.old.Nlink == 0 {
			return syscall.ESTALE
		}
		if !p.isByNumber() {
			err = o.fillNew(dir, s, e, data)
		} else if err = o.expectNone(dir, e.Name); err == nil {
			err = o.fillAsItWas(dir, s, &e.Item, xattrs)
		}
		if err != nil {
			return err
		}
		return o.publish(dir, s, e.Name)
	}
	// If a new transaction has too few blocks as well, only a write in several steps can succeed.
	for range 2 {
		if err := o.change(txn.Allocating, step); !errors.Is(err, syscall.ENOBUFS) {
			return ino, err
		}
	}
	return 0, syscall.ENOSPC
}

// publish gives a new inode its name, and stores it.
func (o *op) publish(dir, s *inodeEdit, name string) error {
	if err := o.nameNew(dir, s, name, s.in.Ctime); err != nil {
		return err
	}
	if err := o.writeInode(s); err != nil {
		return err
	}
	o.tx.AddInodes(1)
	return o.writeInode(dir)
}

// fillNew makes s the inode that the caller's ordinary calls would make in dir.
func (o *op) fillNew(dir, s *inodeEdit, e *treecall.Entry, data []byte) error {
	if err := o.access(dir, mayWrite|maySearch); err != nil {
		return err
	}
	if err := o.expectNone(dir, e.Name); err != nil {
		return err
	}
	n := newInode{name: e.Name, mode: e.Item.Mode &^ (modeSUID | modeSGID), target: e.Target}
	if e.Target != "" {
		n.mode = modeLnk | 0o777
	}
	acls, err := o.initInode(dir, s, &n, o.v.timestamp())
	if err != nil {
		return err
	}
	if err := o.storeACLs(s, &acls); err != nil {
		return err
	}
	if err := o.putAttributes(s, e); err != nil {
		return err
	}
	if data == nil {
		return o.storeSymlink(s, e.Target)
	}
	s.in.Size = e.Item.Size
	s.in.DataVersion = 1
	return o.putData(s, data, e.Flags&treecall.Sparse != 0)
}

var zeroBlock [format.SmallSize]byte

// putData gives a new file exactly the blocks that it needs, beside those of the last one.
func (o *op) putData(s *inodeEdit, data []byte, isSparse bool) error {
	project, err := o.projects.limiting(s)
	if project != 0 {
		err = o.projects.reserveAll(project, int64(len(data)), 0)
	}
	if err != nil {
		return err
	}
	w, blocks := &o.win, uint64(len(data))>>format.SmallShift
	*w = window{to: endOfBlocks, old: w.old[:0], cur: w.cur[:0]}
	for b, end := uint64(0), uint64(0); b < blocks; {
		for end < blocks && !(isSparse && bytes.HasPrefix(data[end<<format.SmallShift:], zeroBlock[:])) {
			end++
		}
		if b == end { // a hole
			b++
			end++
			continue
		}
		blkno, got, err := o.allocData(alloc.Place{}, end-b)
		if err != nil {
			return err
		}
		if err := w.set(Extent{Iblock: b, Blocks: got, Blkno: blkno}); err != nil {
			return err
		}
		if err := o.writeBlocks(&piece{first: b, last: b + got - 1}, data[b<<format.SmallShift:]); err != nil {
			return err
		}
		b += got
	}
	if len(w.cur) > maxPutItems {
		return syscall.EFBIG
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return err
	}
	return o.addBlocks(s, w)
}

// finish sets the attributes of a directory that exists.
func (p *putting) finish(e *treecall.Entry) (format.Ino, error) {
	p.dir = 0 // the new mode may close the last path
	ino, err := p.walk(e.Dir + "/" + e.Name)
	if err != nil {
		return 0, err
	}
	o := p.Volume.start(p.Caller)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return 0, err
	}
	return ino, o.change(txn.Allocating, func() error {
		switch err := checkDir(&s.in); {
		case err != nil:
			return err
		case o.v.kernelHas(ino): // only a reply can give it the mode, the owner and the ACLs
			return syscall.EBUSY
		case !o.c.owns(&s.in), s.in.Flags&format.InodeRetention != 0:
			return syscall.EPERM
		}
		if err := o.putAttributes(s, e); err != nil {
			return err
		}
		s.in.Ctime = o.v.timestamp()
		s.in.Version++
		return o.writeInode(s)
	})
}

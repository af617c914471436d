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
	"scoutfs/format/treecall"
	"scoutfs/txn"
	"scoutfs/volume/coherence"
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
	p.evictReplaced(list)
	for i := range list {
		e := &list[i]
		var err error
		if t.isByNumber() {
			e.Ino, err = p.restore(e, e.XattrsFor)
		} else {
			e.Ino, err = p.put(e)
			err = p.explain(e, err)
		}
		e.Err = t.Errno(err)
		if err != nil && t.Options&treecall.StopAtError != 0 {
			return i + 1
		}
	}
	return len(list)
}

// put makes what the caller's ordinary calls would make at a path.
func (p *putting) put(e *treecall.Entry) (_ format.Ino, err error) {
	if e.Flags&^treecall.UnlinkFirst == treecall.Link {
		return p.link(e)
	}
	if err := p.checkOrdinary(e); err != nil {
		return 0, err
	}
	if e.Flags&treecall.Existing != 0 {
		return p.finish(e)
	}
	if err := p.enter(e.Dir); err != nil {
		return 0, err
	}
	var data []byte
	if isReg(&e.Item) && e.Item.Size > 0 {
		if data, err = p.load(e.Off, e.Item.Size); err != nil {
			return 0, err
		}
	}
	o := p.Volume.start(p.Caller)
	if e.Flags&replacing != 0 {
		s, err := p.replace(o, e, data)
		return p.end(o, s, e.Name, err)
	}
	dir, s, _, err := p.lockNew(o, e, math.MaxUint64, data != nil)
	if err == nil {
		err = o.putWhole(dir, s, e.Name, func() error { return o.fillNew(dir, s, nil, e, data) })
	}
	return p.end(o, s, e.Name, err)
}

// enter makes p.dir the directory with a path.
func (p *putting) enter(path string) (err error) {
	if p.dir == 0 || path != p.path {
		p.path = path
		p.dir, err = p.walk(path)
	}
	return err
}

// link gives a further name to a regular file of the caller.
func (p *putting) link(e *treecall.Entry) (format.Ino, error) {
	v, c := p.Volume, p.Caller
	if err := p.enter(e.Dir); err != nil {
		return 0, err
	}
	ino, err := p.walk(e.Target)
	if err != nil {
		return 0, err
	}
	a, err := v.Getattr(c, ino)
	if err == nil {
		err = v.Access(c, p.dir, mayWrite|maySearch)
	}
	if err != nil {
		return 0, err
	}
	if !isReg(&a.Inode) || !c.owns(&a.Inode) { // the host may protect hard links
		return 0, syscall.EPERM
	}
	if _, err = v.Link(c, ino, p.dir, e.Name); err == syscall.EEXIST && e.Flags&treecall.UnlinkFirst != 0 {
		err = p.linkOver(ino, e)
	}
	if err != nil {
		return 0, err
	}
	v.Forget(ino, 1)
	v.showAttributes(ino)
	p.showName(e.Name)
	return ino, nil
}

// checkEntry refuses an entry that makes no sense, wherever it goes.
func checkEntry(e *treecall.Entry) error {
	if err := checkName(e.Name); err != nil {
		return err
	}
	const flagsOfPuts = (treecall.HasData - 1) | replacing | treecall.KeepNewer | treecall.KeepSpecialBits
	in := &e.Item
	hasUnknownBits := in.Mode&^(modeType|modePerm) != 0 || e.Flags&^flagsOfPuts != 0
	hasBadOwner := max(in.UID, in.GID) == math.MaxUint32
	hasBadTime := max(in.Atime.Nsec, in.Mtime.Nsec, in.Crtime.Nsec) >= 1e9
	if hasUnknownBits || hasBadOwner || hasBadTime || !e.Xattrs.IsValid() {
		return syscall.EINVAL
	}
	needsTarget := in.Mode&modeType == modeLnk
	hasBadTarget := len(e.Target) >= format.MaxSymlink || strings.Contains(e.Target, "\x00")
	if needsTarget != (e.Target != "") || hasBadTarget {
		return syscall.EINVAL
	}
	return nil
}

// checkOrdinary also refuses what only the kernel's checks or a restore may make.
func (p *putting) checkOrdinary(e *treecall.Entry) error {
	if err := checkEntry(e); err != nil {
		return err
	}
	kind := e.Item.Mode & modeType
	isPlainKind := kind == modeReg || kind == modeFifo || kind == modeSock
	isSetID := e.Item.Mode&(modeSUID|modeSGID) != 0
	switch {
	case !fitsReplacement(e):
		return syscall.EINVAL
	case kind == modeDir, kind == modeLnk:
		return nil
	case !isPlainKind, isSetID:
		return syscall.EOPNOTSUPP
	case kind == modeReg && e.Item.Size > min(p.MaxSize, treecall.MaxFile):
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

// lockNew chooses the number of a new inode in p.dir, and takes all locks. The inode gets no
// reference. guard is nil unless the entry has one.
func (p *putting) lockNew(
	o *op, e *treecall.Entry, maxIno format.Ino, hasData bool,
) (dir, s, guard *inodeEdit, _ error) {
	ino, err := o.v.newIno(&o.wait, isDir(&e.Item))
	switch {
	case err != nil:
		return nil, nil, nil, err
	case ino > maxIno:
		return nil, nil, nil, syscall.ERANGE
	case ino == p.dir: // the directory cannot exist
		return nil, nil, nil, syscall.ESTALE
	}
	dir = &o.inodes[o.addInode(p.dir)]
	s = &o.inodes[o.addInode(ino)]
	s.fresh = true
	s.data = isReg(&e.Item)
	if e.Guard != 0 {
		guard = &o.inodes[o.addInode(e.Guard)]
	}
	if err := o.lockInodes(); err != nil {
		return nil, nil, nil, err
	}
	return dir, s, guard, o.mayCreate(dir, hasData)
}

// putWhole fills a new inode and gives it its name, in one step.
func (o *op) putWhole(dir, s *inodeEdit, name string, fill func() error) error {
	step := func() error {
		if err := fill(); err != nil {
			return err
		}
		return o.publish(dir, s, name)
	}
	// If a new transaction has too few blocks as well, only a write in several steps can succeed.
	for range 2 {
		if err := o.change(txn.Allocating, step); !errors.Is(err, syscall.ENOBUFS) {
			return err
		}
	}
	return syscall.ENOSPC
}

// end ends the operation of a put, and then corrects the kernel's caches.
func (p *putting) end(o *op, s *inodeEdit, name string, err error) (format.Ino, error) {
	if err != nil {
		o.end()
		return 0, err
	}
	ino := s.ino
	o.end()
	p.showName(name)
	return ino, nil
}

// showName follows the creation of a name in p.dir.
func (p *putting) showName(name string) {
	if v := p.Volume; v.kernelHas(p.dir) {
		v.rules.DropNames(p.dir) // the kernel may remember that the name is free
		v.names.Made(coherence.Name{Dir: p.dir, Name: name})
		v.rules.DropAttributes(p.dir)
	}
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

// fillNew makes s the inode that the caller's ordinary calls would make in dir. Unless was is nil,
// the inode gets its attributes first.
func (o *op) fillNew(dir, s *inodeEdit, was, e *treecall.Entry, data []byte) error {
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
	if was != nil {
		if err := o.putAttributes(s, was); err != nil {
			return err
		}
	}
	if err := o.putAttributes(s, e); err != nil {
		return err
	}
	if data == nil {
		return o.storeSymlink(s, e.Target)
	}
	s.in.Size = e.Item.Size
	s.in.DataVersion = 1
	if err := o.sumNewFile(s, data[:s.in.Size]); err != nil {
		return err
	}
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
		case !o.c.owns(&s.in), isRetained(&s.in):
			return syscall.EPERM
		}
		if e.Flags&treecall.KeepSpecialBits != 0 {
			e.Item.Mode = e.Item.Mode&^0o7000 | s.in.Mode&0o7000
		}
		if err := o.putAttributes(s, e); err != nil {
			return err
		}
		s.in.Ctime = o.v.timestamp()
		s.in.Version++
		return o.writeInode(s)
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

const (
	maxFileSize = 1<<63 - 1
	endOfBlocks = format.MaxIblock + 1 // no file has blocks from here on
)

// blocksOf is how many blocks hold size bytes.
func blocksOf(size uint64) uint64 {
	return size>>format.SmallShift + (size&(format.SmallSize-1)+format.SmallSize-1)>>format.SmallShift
}

// Setattr changes attributes and returns the new ones. Setting the size
// removes or adds a hole at the end; if that needs to cut offline data it waits for the
// data. EPERM under retention, EFBIG, EINVAL or EISDIR for sizes of what is no file,
// EOPNOTSUPP for modes of symbolic links. Permission is the kernel's to check.
func (v *Volume) Setattr(c *Caller, ino format.Ino, s *SetAttr) (a Attr, err error) {
	o := v.start(c)
	defer o.end()
	err = o.await(func() error {
		a, err = o.setattr(ino, s)
		return err
	})
	if s.Valid&SetSize != 0 {
		o.call.Truncated(ino)
		if err == nil && o.kernel.SizeReply {
			// The caller gets a second use of the lock of ino. The operation releases its own use,
			// which records what it has changed.
			c.kept = o.locks[0]
			v.locks.Again(c.kept.lk, c.kept.mode)
		}
	}
	return a, err
}

// setattr is one attempt. See doc/reference/semantics.md#setattr.
func (o *op) setattr(ino format.Ino, set *SetAttr) (Attr, error) {
	var s *inodeEdit
	var err error
	// Until a truncation is answered, the kernel writes no pages back, not even those that a
	// revocation drops. So the truncation must not wait for a revocation.
	if set.Valid&SetSize != 0 {
		s, err = o.lockToTruncate(ino)
	} else {
		s, err = o.lockInode(ino)
	}
	if err != nil {
		return Attr{}, err
	}
	if err := o.readInode(s.lk, ino, &s.in); err != nil {
		return Attr{}, err
	}
	if err := o.checkSetattr(s, set); err != nil {
		return Attr{}, err
	}
	rest := set.Valid
	if set.Valid&SetSize != 0 {
		o.call.CoverData(ino, min(s.in.Size, set.Size))
		if err := o.setSize(s, set.Size); err != nil {
			return Attr{}, err
		}
		rest &^= SetSize
	}
	if rest != 0 {
		s.old = s.in
		o.justRead = true
		if err := o.change(txn.Freeing, func() error { return o.setattrIn(s, set) }); err != nil {
			return Attr{}, err
		}
	}
	return o.attrOf(s), nil
}

func (o *op) checkSetattr(s *inodeEdit, set *SetAttr) error {
	switch in := &s.in; {
	case isRetained(in):
		return syscall.EPERM
	case set.Valid&SetMode != 0 && in.Mode&modeType == modeLnk && o.v.acls:
		return syscall.EOPNOTSUPP
	case set.Valid&SetSize == 0:
		return nil
	case isDir(in):
		return syscall.EISDIR
	case !isReg(in):
		return syscall.EINVAL
	case set.Size > maxFileSize:
		return syscall.EFBIG
	}
	return nil
}

// setattrIn sets all attributes but the size in the open transaction.
func (o *op) setattrIn(s *inodeEdit, set *SetAttr) error {
	in, now := &s.in, o.v.timestamp()
	if isRetained(in) {
		return syscall.EPERM
	}
	has := func(bit uint32) bool { return set.Valid&bit != 0 }
	if has(SetKillPriv|SetUID|SetGID) && !isDir(in) {
		o.killPriv(in)
	}
	if has(SetMode) {
		in.Mode = in.Mode&modeType | set.Mode&modePerm
	}
	if has(SetUID) {
		in.UID = set.UID
	}
	if has(SetGID) {
		in.GID = set.GID
	}
	if has(SetMode) {
		if err := o.chmodACL(s); err != nil {
			return err
		}
	}
	if has(SetAtime | SetAtimeNow) {
		o.v.atimes.forget(s.ino)
	}
	setTime(&in.Atime, has(SetAtime), set.Atime, has(SetAtimeNow), now)
	setTime(&in.Mtime, has(SetMtime), set.Mtime, has(SetMtimeNow), now)
	setTime(&in.Ctime, has(SetCtime), set.Ctime, !has(SetCtime), now)
	in.Version++
	return o.writeInode(s)
}

// killPriv clears set-user-id and set-group-id. If the group may not
// execute the file, set-group-id has another meaning, and a caller in the group may keep it.
func (o *op) killPriv(in *format.Inode) {
	in.Mode &^= modeSUID
	if in.Mode&modeSGID != 0 && (in.Mode&0o010 != 0 || !o.c.in(in.GID) && !o.c.Has(CapFsetid)) {
		in.Mode &^= modeSGID
	}
}

// capabilities is the xattr with the capabilities that a program gets when it runs.
const capabilities = "security.capability"

// dropCapabilities is part of each change of a file's data. The kernel does it as well, but
// does not look again if another mount has set them since.
func (o *op) dropCapabilities(s *inodeEdit) error {
	known := &o.v.versions.withoutCapabilities
	if s.in.NextXattrID == 0 || known.has(s.ino) {
		return nil
	}
	_, err := o.storeXattr(s, &xattrChange{name: capabilities, flags: XattrReplace})
	if err == errNoAttr {
		known.add(s.ino)
		return nil
	}
	return err
}

func setTime(t *format.Timespec, set bool, to format.Timespec, setNow bool, now format.Timespec) {
	switch {
	case setNow:
		*t = now
	case set:
		*t = to
	}
}

// setSize changes the size of a file and removes the data beyond it. A background task removes
// most of a large file, so that other mounts do not wait long for the lock.
func (o *op) setSize(s *inodeEdit, size uint64) error {
	for {
		if err := o.finishTruncate(s); err != nil {
			return err
		}
		s.data = true
		err := o.changeFull(nil, txn.Freeing, func() error { return o.setSizeIn(s, size) })
		s.data = false
		if err == errAgain || err == nil && s.in.Size != size {
			continue
		}
		if err != nil {
			return err
		}
		if done, err := o.truncateSome(s); done || err != nil && err != syscall.EINTR {
			return err
		}
		if o.v.orphans.push(s.ino) {
			return nil
		}
		return o.finishTruncate(s)
	}
}

// setSizeIn changes the size in the open transaction and removes extents behind
// it. If some remain the flag TRUNCATE keeps that in mind. errAgain if it is
// set already. It may stop at a larger size: see cutTail.
func (o *op) setSizeIn(s *inodeEdit, size uint64) error {
	in := &s.in
	if in.Flags&format.InodeTruncate != 0 {
		return errAgain
	}
	if isRetained(in) {
		return syscall.EPERM
	}
	if err := o.marks.checkUnless(size >= in.Size, s); err != nil {
		return err
	}
	if size > 0 && size != in.Size {
		if err := o.checkOnline(s, 0, blocksOf(size), waitChangeSize); err != nil {
			return err
		}
	}
	changedEnd := max(size, in.Size)
	err := o.prepareResize(s, size)
	if err != nil {
		return err
	}
	if size < in.Size {
		size, err = o.cutTail(s, size)
	} else {
		err = o.zeroTail(s, in.Size)
	}
	if err != nil {
		return err
	}
	if err := o.dropCapabilities(s); err != nil {
		return err
	}
	now := o.v.timestamp()
	if size != in.Size {
		in.DataVersion++
	}
	if size <= in.Size {
		next, err := o.removeExtents(s, blocksOf(size), endOfBlocks)
		if err != nil {
			return err
		}
		if next < endOfBlocks {
			in.Flags |= format.InodeTruncate
		}
	}
	in.Size = size
	in.Mtime, in.Ctime = now, now
	in.Version++
	if err := o.recordChange(s, changedEnd); err != nil {
		return err
	}
	return o.writeInode(s)
}

// prepareResize is prepareChange for a new size.
func (o *op) prepareResize(s *inodeEdit, size uint64) error {
	old := s.in.Size
	change := dataChange{off: min(size, old), end: max(size, old), waits: waitChangeSize, isOpaque: size < old}
	if size > 0 || old == 0 {
		return o.prepareChange(s, change)
	}
	// Nothing is left to check or to overwrite.
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil {
		return err
	}
	s.log.dataChange = change
	s.log.appends.isEnded = true
	if s.log.sums.stamp != 0 {
		s.log.sums.reset()
	}
	return nil
}

// zeroTail zeroes what the last block of a file of the given size holds behind
// its end, if the block is written. Holes stay holes. It is for an end that is
// about to be inside of the file: a crash may have left data there that was written
// in place but never became part of the file, and so may a truncation by release 0.3.
func (o *op) zeroTail(s *inodeEdit, size uint64) error {
	tail := size & (format.SmallSize - 1)
	if tail == 0 {
		return nil
	}
	_, err := o.zeroBytes(s, size>>format.SmallShift, tail, format.SmallSize, false)
	return err
}

// cutTail is zeroTail for a size that a file is cut to. It returns the size that this step may set.
//
// A block that is exposed and cannot be relocated needs the commit of a new version first. After a
// crash the archive could not stage offline blocks under that version. So a file that has some is
// first cut at the end of the block, which removes them.
func (o *op) cutTail(s *inodeEdit, size uint64) (uint64, error) {
	tail := size & (format.SmallSize - 1)
	if tail == 0 {
		return size, nil
	}
	_, err := o.zeroBytes(s, size>>format.SmallShift, tail, format.SmallSize, true)
	end := blocksOf(size) << format.SmallShift
	if _, ok := err.(*exposedError); ok && s.in.OfflineBlocks > 0 && end < s.in.Size {
		return end, nil
	}
	return size, err
}

// zeroBytes zeroes the bytes [from, to) of block b of a file, if the block is written. It
// reports whether that changed anything. mayMove lets it relocate the block, which uses o.win.
func (o *op) zeroBytes(s *inodeEdit, b, from, to uint64, mayMove bool) (changed bool, err error) {
	e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
	if notFound(err) {
		return false, nil
	}
	if err != nil || e.Iblock > b || !e.written() {
		return false, err
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	p := e.part(b, b+1)
	off := int64(p.Blkno) << format.SmallShift
	if err := o.v.checkRange(&p); err != nil {
		return false, err
	}
	if err := block.ReadAt(o.v.data, buf, off); err != nil {
		return false, err
	}
	if isZero(buf[from:to]) {
		return false, nil
	}
	if o.isExposed(s, b<<format.SmallShift+from) {
		if !mayMove {
			return false, s.exposed()
		}
		blkno, err := o.relocateBlock(s, p)
		if err != nil {
			return false, err
		}
		off = int64(blkno) << format.SmallShift
	}
	clear(buf[from:to])
	return true, block.WriteAt(o.v.data, buf, off)
}

func isZero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

// finishTruncate removes all extents behind the size of a file that has the flag TRUNCATE.
func (o *op) finishTruncate(s *inodeEdit) error {
	for {
		if done, err := o.truncateSome(s); done || err != nil {
			return err
		}
	}
}

// changeTruncated is changeFull for a step that must find no extents which a truncation has left
// behind the size of a file.
func (o *op) changeTruncated(kind txn.Kind, fn func() error) error {
	for {
		var pending *inodeEdit
		err := o.changeFull(nil, kind, func() error {
			for i := range o.inodes[:o.ninodes] {
				if s := &o.inodes[i]; s.in.Flags&format.InodeTruncate != 0 {
					pending = s
					return errAgain
				}
			}
			return fn()
		})
		if pending == nil {
			return err
		}
		if err := o.finishTruncate(pending); err != nil {
			return err
		}
	}
}

// truncateSome is finishTruncate for up to stepsPerLock transactions.
func (o *op) truncateSome(s *inodeEdit) (done bool, err error) {
	done = s.in.Flags&format.InodeTruncate == 0
	for n := 0; n < stepsPerLock && !done && err == nil; n++ {
		done, err = o.truncateStep(s)
	}
	return done, err
}

// truncateStep removes some extents behind the size of a file that has the flag TRUNCATE, in
// one transaction, and clears the flag with the last.
func (o *op) truncateStep(s *inodeEdit) (done bool, err error) {
	err = o.changeFull(nil, txn.Freeing, func() error {
		if done = s.in.Flags&format.InodeTruncate == 0; done {
			return nil // another task has done it
		}
		next, err := o.removeExtents(s, blocksOf(s.in.Size), endOfBlocks)
		if err != nil {
			return err
		}
		if done = next == endOfBlocks; done {
			s.in.Flags &^= format.InodeTruncate
			s.in.Version++
		}
		return o.writeInode(s)
	})
	return done && err == nil, err
}

// removeExtents makes the blocks [from, to) of s a hole, of at most extentsPerStep extents, and
// changes s.in's counts. Extents may be left from block next on, if that is not to.
func (o *op) removeExtents(s *inodeEdit, from, to uint64) (next uint64, err error) {
	w := &o.win
	if err := o.load(w, o.v.engine, s.lk, s.ino, from, to, extentsPerStep+2); err != nil {
		return 0, err
	}
	next = min(w.to, to)
	n := 0
	for _, e := range w.old {
		if e.end() <= from || e.Iblock >= next {
			continue
		}
		if n++; n > extentsPerStep {
			next = e.Iblock
			break
		}
		p := e.part(max(e.Iblock, from), min(e.end(), next))
		if err := w.set(Extent{Iblock: p.Iblock, Blocks: p.Blocks}); err != nil {
			return 0, err
		}
		if p.mapped() {
			if err := o.tx.FreeData(p.Blkno, p.Blocks); err != nil {
				return 0, err
			}
		}
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return 0, err
	}
	return next, o.addBlocks(s, w)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/txn"
)

// maxFallocate is the most blocks that are asked for at once: 128 MiB.
const maxFallocate = 32768

// Fallocate changes which of the n bytes from off have blocks.
//
//	0                            all have; new ones read as zeros, archived ones stay so until written
//	FallocZeroRange              all have, and read as zeros
//	FallocPunchHole|KeepSize     none has that the range covers as a whole; all read as zeros
//
// The first two let the size grow to the end of the range, unless FallocKeepSize is there. Other
// modes give EOPNOTSUPP. A mode that zeroes bytes changes the file like a write: it moves
// data_version and waits while any data of the file is archived, and retention forbids it. After an
// error or an interruption (EINTR) a part may be done. Under retention the other modes need
// CAP_SYS_ADMIN.
func (v *Volume) Fallocate(c *Caller, ino format.Ino, mode uint32, off, n int64) error {
	f := fallocating{keep: mode&FallocKeepSize != 0, zero: mode&FallocZeroRange != 0, punch: mode&FallocPunchHole != 0}
	switch {
	case mode&^(FallocKeepSize|FallocPunchHole|FallocZeroRange) != 0, f.punch && (f.zero || !f.keep):
		return syscall.EOPNOTSUPP
	case n == 0:
		return nil
	case off < 0 || n < 0:
		return syscall.EINVAL
	case off+n-1 < off:
		return syscall.EINVAL
	case off+n < off:
		return syscall.EFBIG
	}
	f.off, f.end = uint64(off), uint64(off+n)
	f.b = f.off >> format.SmallShift
	o := v.start(c)
	defer o.end()
	return o.await(func() error { return o.fallocate(ino, &f) })
}

// fallocating is a call of Fallocate and how far it got.
type fallocating struct {
	off, end          uint64 // bytes
	keep, zero, punch bool
	b                 uint64 // the first block that is not done
	done              bool
}

// fallocate is one attempt. Other mounts may have the lock after stepsPerLock transactions.
func (o *op) fallocate(ino format.Ino, f *fallocating) error {
	for {
		s, err := o.lockInode(ino)
		if err != nil {
			return err
		}
		if err := o.readInode(s.lk, ino, &s.in); err != nil {
			return err
		}
		// What a truncation has left must not come back when the size grows.
		if err := o.finishTruncate(s); err != nil {
			return err
		}
		if !f.keep && isReg(&s.in) {
			o.call.CoverData(ino, min(s.in.Size, f.end))
		}
		kind, step := txn.Freeing, o.holeStep
		if !f.punch {
			if err := o.mayWrite(&s.in); err != nil {
				return err
			}
			kind, step = txn.Allocating, o.fallocateStep
		}
		for range stepsPerLock {
			s.data = f.zero || f.punch
			err := o.changeFull(&o.v.m.DataFallocateENOBUFSRetry, kind, func() error {
				next := *f
				err := o.fallocateIn(s, &next, step)
				if err == nil {
					*f = next
				}
				return err
			})
			if err != nil {
				return err
			}
			if f.done {
				o.showChange(ino, &s.in, &s.in)
				return nil
			}
			if o.wait.Err() != nil {
				return syscall.EINTR
			}
		}
		o.unlock()
	}
}

// fallocateIn does the next step in the open transaction and stores the inode.
func (o *op) fallocateIn(
	s *inodeEdit, f *fallocating, step func(*inodeEdit, *fallocating) (zeroed bool, err error),
) error {
	switch {
	case isDir(&s.in):
		return syscall.EISDIR
	case !isReg(&s.in):
		return syscall.ENODEV
	}
	zeroes := f.zero || f.punch
	if err := o.marks.checkUnless(!zeroes, s); err != nil {
		return err
	}
	if err := o.checkRetention(&s.in); err != nil {
		return err
	}
	if !f.keep && f.end > s.in.Size {
		if err := o.checkNotHeld(s); err != nil {
			return err
		}
	}
	if zeroes {
		if isRetained(&s.in) {
			return syscall.EPERM
		}
		if err := o.checkOnline(s, 0, blocksOf(s.in.Size), waitWrite); err != nil {
			return err
		}
	}
	off, end := f.changed(s.in.Size)
	if err := o.prepareChange(s, dataChange{off: off, end: end, waits: waitWrite}); err != nil {
		return err
	}
	if err := o.dropCapabilities(s); err != nil {
		return err
	}
	if !f.punch {
		o.v.loans.keep(s.ino, span{f.off >> format.SmallShift, blocksOf(f.end)})
	}
	online := s.in.OnlineBlocks
	zeroed, err := step(s, f)
	if err != nil {
		return err
	}
	if zeroes {
		o.noteZeroing(s, zeroed || s.in.OnlineBlocks < online)
	}
	if zeroes && !f.done {
		end = off
	}
	if err := o.recordChange(s, end); err != nil {
		return err
	}
	err = o.writeInode(s)
	s.data = zeroes // makes the next attempt lock the index of data_seq too
	return err
}

// changed returns the bytes that the call changes or adds in a file of some size.
func (f *fallocating) changed(size uint64) (off, end uint64) {
	off, end = f.off, f.end
	if !f.zero && !f.punch {
		off = size
	}
	if f.keep {
		end = min(end, size)
	}
	if off >= end {
		return 0, 0
	}
	return off, end
}

// noteZeroing sets the times and the versions after a step of a mode that zeroes bytes.
func (o *op) noteZeroing(s *inodeEdit, hasLostData bool) {
	now := o.v.timestamp()
	s.in.Mtime, s.in.Ctime = now, now
	// A filesystem inside of the file discards its free space again and again. Where that is a hole
	// already nothing has to be archived anew.
	s.data = hasLostData || s.in.Size != s.old.Size
	if s.data {
		s.in.DataVersion++
		s.in.Version++
	}
}

// fallocateStep gives blocks to up to extentsPerStep extents, or makes them unwritten.
// See doc/reference/semantics.md#fallocate.
func (o *op) fallocateStep(s *inodeEdit, f *fallocating) (zeroed bool, err error) {
	w, end := &o.win, blocksOf(f.end)
	if err := o.load(w, o.v.engine, s.lk, s.ino, f.b, end, extentsPerStep+2); err != nil {
		return false, err
	}
	project, err := o.projects.limiting(s)
	if err != nil {
		return false, err
	}
	first, last := f.whole(s.in.Size)
	b := f.b
	for n := 0; n < extentsPerStep && b < min(end, w.to); n++ {
		e := w.at(b)
		to := min(e.end(), end, w.to)
		if e.mapped() {
			if from, to := max(b, first), min(to, last); f.zero && e.written() && from < to {
				x := e.part(from, to)
				x.Flags = format.ExtentUnwritten
				if err := w.set(x); err != nil {
					return false, err
				}
				if seq := o.tx.Seq(); !o.v.versions.isUnseen(s.ino, seq) {
					o.v.versions.update(s, seq, func(c *fileChange) { c.isZeroed = true })
				}
			}
			b = to
			continue
		}
		blkno, got, err := o.projects.alloc(project, alloc.Place{}, min(to-b, maxFallocate))
		if err != nil {
			if b == f.b || !isSpace(err) {
				return false, err
			}
			break // keep what is done; the next step will say what is wrong
		}
		x := Extent{Iblock: b, Blocks: got, Blkno: blkno, Flags: e.Flags | format.ExtentUnwritten}
		if err := w.set(x); err != nil {
			return false, err
		}
		b += got
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return false, err
	}
	if err := o.addBlocks(s, w); err != nil {
		return false, err
	}
	if f.zero && b == end {
		if zeroed, err = o.zeroEdges(s, f); err != nil {
			return false, err
		}
	}
	if err := o.growTo(s, f, min(b<<format.SmallShift, f.end)); err != nil {
		return false, err
	}
	f.b, f.done = b, b == end
	return zeroed, nil
}

// growTo lets the size grow with what is done.
func (o *op) growTo(s *inodeEdit, f *fallocating, size uint64) error {
	if f.keep || size <= s.in.Size {
		return nil
	}
	if err := o.zeroTail(s, s.in.Size); err != nil {
		return err
	}
	s.in.Size = size
	if f.zero { // the version changes with the zeroing
		return nil
	}
	err := o.recordGrowth(s)
	s.in.DataVersion++
	s.in.Version++
	return err
}

// recordGrowth precedes the only new data version that does not wait for offline data. It proves to
// the archiver that the copies of the file still have all of its data. Copies are noted in xattrs.
func (o *op) recordGrowth(s *inodeEdit) error {
	if s.in.OfflineBlocks == 0 || s.in.NextXattrID == 0 {
		return nil
	}
	_, val, err := o.findXattr(s.lk, s.ino, format.GrowthName)
	if err != nil && err != errNoAttr {
		return err
	}
	growth := format.ParseGrowth(string(val)).Then(s.in.DataVersion)
	return o.storeHidden(s, format.GrowthName, []byte(growth.String()))
}

// holeStep frees the blocks of up to extentsPerStep extents. The last step zeroes the range's
// edges.
func (o *op) holeStep(s *inodeEdit, f *fallocating) (zeroed bool, err error) {
	first, last := f.whole(s.in.Size)
	if f.b = max(f.b, first); f.b < last {
		if f.b, err = o.removeExtents(s, f.b, last); f.b < last || err != nil {
			return false, err
		}
	}
	f.done = true
	return o.zeroEdges(s, f)
}

// whole are the blocks that the range covers as a whole: behind the end of the file there
// is nothing to keep.
func (f *fallocating) whole(size uint64) (first, last uint64) {
	if f.end >= size {
		return blocksOf(f.off), blocksOf(f.end)
	}
	return blocksOf(f.off), f.end >> format.SmallShift
}

// zeroEdges zeroes the bytes of the range in blocks that it does not cover as a whole.
func (o *op) zeroEdges(s *inodeEdit, f *fallocating) (zeroed bool, err error) {
	const in = format.SmallSize - 1
	first, last := f.off>>format.SmallShift, f.end>>format.SmallShift
	if f.off&in != 0 {
		to := uint64(format.SmallSize)
		if first == last {
			to = f.end & in
		}
		if zeroed, err = o.zeroBytes(s, first, f.off&in, to, true); err != nil {
			return false, err
		}
	}
	if f.end&in == 0 || f.end >= s.in.Size || first == last && f.off&in != 0 {
		return zeroed, nil
	}
	more, err := o.zeroBytes(s, last, 0, f.end&in, true)
	return zeroed || more, err
}

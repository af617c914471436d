// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/txn"
)

const (
	extentsPerMove  = 16 // extents that one transaction moves at most
	tablesPerMove   = 16 // the same for tables of checksums
	extentsPerPunch = 32 // extents that one transaction punches at most
)

// Move says what [Volume.MoveBlocks] moves.
type Move struct {
	From, To       format.Ino
	FromOff, ToOff uint64 // bytes
	Len            uint64 // bytes
	Stage          bool   // the blocks fill an offline range of To, as with [Volume.Stage]
	Version        uint64 // the data version that To must have if Stage is set
}

// Check refuses ranges that cannot be, which is the first thing that callers see.
func (m *Move) Check() error {
	if m.Len > 0 && (m.FromOff+m.Len-1 < m.FromOff || m.ToOff+m.Len-1 < m.ToOff) {
		return syscall.EOVERFLOW
	}
	return nil
}

// MoveBlocks moves blocks with their data from one file to another, where they leave a hole. No
// data is copied. The destination must be a hole, or offline with Stage. Offsets are multiples of
// 4096; the length too, unless the range ends where From does. The caller needs write permission
// for both files, read permission for From, and CAP_SYS_ADMIN if one of them is under retention.
// ENODATA if From has offline data, or To without Stage; EFBIG if the range ends beyond the largest
// size. After an error a part may be moved.
func (v *Volume) MoveBlocks(c *Caller, m *Move) error {
	if err := m.Check(); m.Len == 0 || err != nil {
		return err
	}
	if m.From == m.To {
		return syscall.EINVAL
	}
	o := v.start(c)
	defer o.end()
	mv := moving{Move: *m, next: m.FromOff >> format.SmallShift}
	return o.await(func() error { return o.move(&mv) })
}

// move is one attempt.
func (o *op) move(mv *moving) error {
	if err := o.lockChecked(mv); err != nil {
		return err
	}
	defer o.closePages()()
	defer o.v.rules.DropAttributes(mv.From)
	defer o.v.rules.DropAttributes(mv.To)
	for {
		err := o.changeTruncated(txn.Freeing, func() error { return o.moveStep(mv) })
		if err != nil || mv.done {
			return err
		}
		if o.wait.Err() != nil {
			return syscall.EINTR
		}
	}
}

// moving is a move and how far it got.
type moving struct {
	Move
	from, to *inodeEdit
	next     uint64 // block of From
	end      uint64
	done     bool
	win      window // the extents of From; op.win has those of To

	checked       [2]uint64 // the first blocks of From and To that are not compared with their checksums yet
	carried       []carriedSum
	spreadsDamage bool
}

// checkMove refuses moves in the order that callers rely on. See
// doc/reference/ioctls.md#move_blocks.
func (o *op) checkMove(m *moving) error {
	from, to := &m.from.in, &m.to.in
	if err := o.checkNotHeld(m.from); err != nil {
		return err
	}
	switch {
	case !m.Stage && isRetained(to), o.checkRetention(from) != nil, o.checkRetention(to) != nil:
		return syscall.EPERM
	case !isAligned(m.FromOff, m.ToOff), !isAligned(m.Len) && m.FromOff+m.Len != from.Size:
		return syscall.EINVAL
	case m.Stage && m.Version != to.DataVersion:
		return syscall.ESTALE
	case m.FromOff >= from.Size:
		m.done = true
		return nil
	case isDir(from) || isDir(to):
		return syscall.EISDIR
	case !isReg(from) || !isReg(to):
		return syscall.EINVAL
	}
	for _, s := range []*inodeEdit{m.from, m.to} {
		if err := o.checkAlive(s); err != nil {
			return err
		}
		if err := o.access(s, mayWrite); err != nil {
			return err
		}
		if s == m.from || !m.Stage {
			if err := o.marks.check(s); err != nil {
				return err
			}
		}
	}
	if err := o.access(m.from, mayRead); err != nil { // the caller can read the data in To
		return err
	}
	if from.OfflineBlocks > 0 || to.OfflineBlocks > 0 && !m.Stage {
		return syscall.ENODATA
	}
	n := min(m.Len, from.Size-m.FromOff)
	if m.ToOff > maxFileSize-n {
		return syscall.EFBIG
	}
	m.end = blocksOf(m.FromOff + n)
	m.done = m.next >= m.end
	return nil
}

// moveStep moves up to extentsPerMove extents in the open transaction. Each step checks everything:
// the kernel locks no inode for an ioctl, so a release or a truncation can come between two steps.
func (o *op) moveStep(m *moving) error {
	if err := o.checkMove(m); err != nil || m.done {
		return err
	}
	w := &m.win
	if err := o.load(w, o.v.engine, m.from.lk, m.From, m.next, m.end, extentsPerMove+2); err != nil {
		return err
	}
	parts, next := m.nextParts()
	if len(parts) > 0 {
		if err := o.prepareMove(m, parts); err != nil {
			return err
		}
		for _, p := range parts {
			if err := w.set(Extent{Iblock: p.Iblock, Blocks: p.Blocks}); err != nil {
				return err
			}
			if err := o.moveExtent(m, p); err != nil {
				return err
			}
		}
		if err := o.storeMove(m); err != nil {
			return err
		}
	}
	m.next, m.done = next, next == m.end
	return nil
}

// nextParts returns the extents of m.win that a step moves, and the block at which the next step
// begins. If From has checksums, a step has few tables, and ends with a chunk where it can.
func (m *moving) nextParts() (parts []Extent, next uint64) {
	next = min(m.win.to, m.end)
	list := slices.DeleteFunc(slices.Clone(m.win.old), func(e Extent) bool {
		return e.end() <= m.next || e.Iblock >= next
	})
	if len(list) > extentsPerMove {
		next = list[extentsPerMove].Iblock
	}
	if len(list) > 0 && m.from.in.NextXattrID != 0 {
		first := max(list[0].Iblock, m.next)
		next = min(next, first+tablesPerMove*format.TableSpan>>format.SmallShift)
		if border := next - next%chunkBlocks; next < m.end && border > first {
			next = border
		}
	}
	for _, e := range list {
		if e.Iblock < next {
			parts = append(parts, e.part(max(e.Iblock, m.next), min(e.end(), next)))
		}
	}
	return parts, next
}

// moveExtent puts an extent of From into its place in To.
func (o *op) moveExtent(m *moving, p Extent) error {
	end := min(p.end()<<format.SmallShift, m.from.in.Size)
	if err := o.zeroTail(m.from, end); err != nil { // To may be longer
		return err
	}
	end = end - m.FromOff + m.ToOff
	p.Iblock = p.Iblock - m.FromOff>>format.SmallShift + m.ToOff>>format.SmallShift
	w := &o.win
	if err := o.load(w, o.v.engine, m.to.lk, m.To, p.Iblock, p.end(), 4); err != nil {
		return err
	}
	there := w.at(p.Iblock)
	switch {
	case there.end() < p.end():
		return syscall.EINVAL
	case !m.Stage && (there.mapped() || there.Flags != 0):
		return syscall.EINVAL
	case m.Stage && len(w.old) == 0:
		return syscall.ENOENT
	case m.Stage && there.Flags&format.ExtentOffline == 0:
		return syscall.EINVAL
	}
	if !there.mapped() {
		if err := o.projects.reserveMove(m, p); err != nil {
			return err
		}
	}
	if to := &m.to.in; end > to.Size {
		if err := o.zeroTail(m.to, to.Size); err != nil {
			return err
		}
		to.Size = end
	}
	if there.mapped() { // preallocated for staging
		if err := o.tx.FreeData(there.part(p.Iblock, p.end()).Blkno, p.Blocks); err != nil {
			return err
		}
	}
	if err := w.set(p); err != nil {
		return err
	}
	if err := o.store(w, o.tx, m.to.lk, m.To); err != nil {
		return err
	}
	return o.addBlocks(m.to, w)
}

// storeMove writes the extents of From and both inodes.
func (o *op) storeMove(m *moving) error {
	if err := o.store(&m.win, o.tx, m.from.lk, m.From); err != nil {
		return err
	}
	if err := o.addBlocks(m.from, &m.win); err != nil {
		return err
	}
	o.v.versions.borrow(m.to, o.tx.Seq())
	o.v.dropAhead(group(m.to.ino))
	now := o.v.timestamp()
	for _, s := range []*inodeEdit{m.from, m.to} {
		if err := o.dropPrivileges(s, !s.data); err != nil {
			return err
		}
		if s.data {
			s.in.Mtime, s.in.Ctime = now, now
			s.in.DataVersion++
			s.in.Version++
		}
		if err := o.recordMove(m, s); err != nil {
			return err
		}
		if err := o.writeInode(s); err != nil {
			return err
		}
	}
	return nil
}

// PunchOffline makes n bytes of offline data at off a hole. EOVERFLOW unless the range is aligned
// to 4096 bytes, ESTALE for another data version, EINVAL where there is data that is not offline.
// After an error a part may be done.
func (v *Volume) PunchOffline(c *Caller, ino format.Ino, off, n, version uint64) error {
	return v.punchOffline(c, ino, off, n, version, false)
}

func (v *Volume) punchOffline(c *Caller, ino format.Ino, off, n, version uint64, isStage bool) error {
	if n == 0 {
		return nil
	}
	b, end, ok := blockRange(off, n)
	if !ok || !isAligned(off, n) {
		return syscall.EOVERFLOW
	}
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	defer v.rules.DropAttributes(ino)
	for err == nil && b < end {
		err = o.changeTruncated(txn.Freeing, func() error {
			next, err := o.punchStep(s, b, end, version, isStage)
			if err == nil {
				b = next
			}
			return err
		})
		if err == nil && b < end && o.wait.Err() != nil {
			return syscall.EINTR
		}
	}
	return err
}

// punchStep removes up to extentsPerPunch offline extents of the blocks [b, end) in the open
// transaction, and returns the block from which on more may be there. Extents before one with data
// are removed. See doc/reference/ioctls.md#punch_offline.
func (o *op) punchStep(s *inodeEdit, b, end, version uint64, isStage bool) (uint64, error) {
	in := &s.in
	if !isReg(in) {
		return 0, syscall.EINVAL
	}
	if err := o.checkAlive(s); err != nil {
		return 0, err
	}
	if err := o.access(s, mayWrite); err != nil {
		return 0, err
	}
	switch {
	case in.DataVersion != version:
		return 0, syscall.ESTALE
	case isRetained(in) && !isStage, o.checkRetention(in) != nil:
		return 0, syscall.EPERM
	}
	if err := o.marks.check(s); err != nil {
		return 0, err
	}
	w := &o.win
	if err := o.load(w, o.v.engine, s.lk, s.ino, b, end, extentsPerPunch+2); err != nil {
		return 0, err
	}
	next, n := min(w.to, end), 0
	for _, e := range w.old {
		if e.end() <= b || e.Iblock >= next {
			continue
		}
		hasData := e.mapped() && !(isStage && e.offline() > 0) // an earlier stage may have preallocated blocks
		if hasData && n == 0 {
			return 0, syscall.EINVAL
		}
		if n++; hasData || n > extentsPerPunch {
			next = e.Iblock
			break
		}
		p := e.part(max(e.Iblock, b), min(e.end(), end))
		if p.mapped() {
			if err := o.tx.FreeData(p.Blkno, p.Blocks); err != nil {
				return 0, err
			}
		}
		if err := w.set(Extent{Iblock: p.Iblock, Blocks: p.Blocks}); err != nil {
			return 0, err
		}
	}
	if n > 0 {
		if err := o.dropPrivileges(s, isStage); err != nil {
			return 0, err
		}
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return 0, err
	}
	if err := o.addBlocks(s, w); err != nil {
		return 0, err
	}
	return next, o.writeInode(s)
}

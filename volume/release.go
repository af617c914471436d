// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"syscall"

	"scoutfs/format"
	"scoutfs/txn"
)

// isAligned reports whether all offsets are multiples of the block size.
func isAligned(offs ...uint64) bool {
	var all uint64
	for _, off := range offs {
		all |= off
	}
	return all&(format.SmallSize-1) == 0
}

// blockRange returns the blocks [first, end) of n bytes at off; ok is false if the range wraps.
func blockRange(off, n uint64) (first, end uint64, ok bool) {
	last := off + n - 1
	return off >> format.SmallShift, last>>format.SmallShift + 1, last >= off
}

// Release takes the data of n bytes at off offline and frees its blocks: an archive holds a copy of
// the file at the given data version, and programs that access the range wait until it is staged.
// Size, times and versions stay. EINVAL unless ino is a regular file and the range is aligned to
// 4096 bytes, ESTALE if the file has another data version. After an error a part may be released.
// EPERM under retention without CAP_SYS_ADMIN.
func (v *Volume) Release(c *Caller, ino format.Ino, off, n, version uint64) error {
	if n == 0 {
		return nil
	}
	first, end, ok := blockRange(off, n)
	if !ok || !isAligned(off, n) {
		return syscall.EINVAL
	}
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	if err := o.readInode(s.lk, ino, &s.in); err != nil {
		return err
	}
	if err := o.marks.dropDead(s); err != nil {
		return err
	}
	if err := checkArchived(&s.in, version); err != nil {
		return err
	}
	if err := o.checkRetention(&s.in); err != nil {
		return err
	}
	defer o.closePages()()
	blocks := s.in.OnlineBlocks + s.in.OfflineBlocks
	defer func() { // unless it counts only online blocks, st_blocks changes only with preallocation
		if s.stripped || v.IsExport() || s.in.OnlineBlocks+s.in.OfflineBlocks != blocks {
			v.rules.DropAttributes(ino)
		}
	}()
	for r := (releasing{next: first, end: end, version: version}); r.next < r.end; {
		if err := o.changeFull(nil, txn.Freeing, func() error { return o.releaseStep(s, &r) }); err != nil {
			return err
		}
		if r.next < r.end && o.wait.Err() != nil {
			return syscall.EINTR
		}
	}
	v.placeholders.released()
	if s.in.OnlineBlocks == 0 {
		if err := o.releaseSums(s); err != nil {
			return err
		}
	}
	return o.removeUnused(s, version)
}

// checkArchived refuses to exchange data with the archive if the file is not what it holds.
func checkArchived(in *format.Inode, version uint64) error {
	switch {
	case !isReg(in):
		return syscall.EINVAL
	case in.DataVersion != version:
		return syscall.ESTALE
	}
	return nil
}

// releasing is a release and how far it got.
type releasing struct {
	next, end uint64 // blocks
	version   uint64
}

// releaseStep releases up to extentsPerStep extents in the open transaction.
// See doc/reference/semantics.md#release.
func (o *op) releaseStep(s *inodeEdit, r *releasing) error {
	if err := cmp.Or(o.checkAlive(s), checkArchived(&s.in, r.version)); err != nil {
		return err
	}
	if err := o.checkRetention(&s.in); err != nil {
		return err
	}
	if err := o.marks.check(s); err != nil {
		return err
	}
	s.isVersionKnown = true
	w := &o.win
	if err := o.load(w, o.v.engine, s.lk, s.ino, r.next, r.end, extentsPerStep+2); err != nil {
		return err
	}
	next, n := min(w.to, r.end), 0
	for _, e := range w.old {
		if e.end() <= r.next || e.Iblock >= next || !e.mapped() {
			continue
		}
		if n++; n > extentsPerStep {
			next = e.Iblock
			break
		}
		p := e.part(max(e.Iblock, r.next), min(e.end(), r.end))
		if err := w.setOffline(p, blocksOf(s.in.Size)); err != nil {
			return err
		}
		if err := o.tx.FreeData(p.Blkno, p.Blocks); err != nil {
			return err
		}
	}
	if n > 0 {
		if err := o.dropPrivileges(s, true); err != nil {
			return err
		}
		if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
			return err
		}
		if err := o.addBlocks(s, w); err != nil {
			return err
		}
		if err := o.writeInode(s); err != nil {
			return err
		}
	}
	r.next = next
	return nil
}

// setOffline takes the blocks of p offline. Preallocated blocks from block eof on become a hole:
// the archive has no data for it, so programs would wait for ever if the file grew.
func (w *window) setOffline(p Extent, eof uint64) error {
	if p.end() > eof {
		from := max(p.Iblock, eof)
		if err := w.set(Extent{Iblock: from, Blocks: p.end() - from}); err != nil {
			return err
		}
		p.Blocks = from - p.Iblock
	}
	if p.Blocks == 0 {
		return nil
	}
	return w.set(Extent{Iblock: p.Iblock, Blocks: p.Blocks, Flags: format.ExtentOffline})
}

// removeUnused removes what was preallocated behind the end of a file that is offline as a whole.
func (o *op) removeUnused(s *inodeEdit, version uint64) error {
	for more := true; more; {
		err := o.changeFull(nil, txn.Freeing, func() error {
			more = s.in.OnlineBlocks == 0 && s.in.Size > 0 && s.in.DataVersion == version && o.checkAlive(s) == nil
			if !more {
				return nil
			}
			before := s.in
			next, err := o.removeExtents(s, blocksOf(s.in.Size), endOfBlocks)
			more = next < endOfBlocks
			if err != nil || s.in == before && len(o.win.old) == len(o.win.cur) {
				return err
			}
			return o.writeInode(s)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

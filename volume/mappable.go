// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"

	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/txn"
)

// A program can store to each page that the kernel has of a mappable file, and writeback must not
// fail. So a READ of such pages waits until the whole file is online, and gives blocks to their
// holes. If it finds no space it fails, and a page fault gets SIGBUS. The file mappable.go of
// package coherence has the whole rule, and loans.go takes unused blocks back.

// errNeedsBlocks makes a read of pages call [op.lendBlocks] and look again.
var errNeedsBlocks = errors.New("volume: pages that programs may store to have no blocks")

// OpenMappable follows [Volume.OpenForWriting] for a handle that can also read.
func (v *Volume) OpenMappable(c *Caller, ino format.Ino, fresh bool) {
	v.rules.OpenMappable(ino, func() bool {
		if fresh {
			return true
		}
		a, err := v.Getattr(&Caller{Cancel: c.Cancel, PID: c.PID, Dying: c.Dying}, ino)
		return err == nil && a.OnlineBlocks >= blocksOf(a.Size)
	})
}

// IsMappable reports whether programs of this mount may store to the pages of a file.
func (v *Volume) IsMappable(ino format.Ino) bool { return v.rules.IsMappable(ino) }

// IsWritable reports whether a file is open for writing on this mount.
func (v *Volume) IsWritable(ino format.Ino) bool { return v.rules.IsWritable(ino) }

// SeemsCached reports whether the kernel probably has the pages of a small file.
func (v *Volume) SeemsCached(ino format.Ino) bool { return v.refs.SeemsCached(ino) }

// adoptMappable drops the pages of incomplete files that release 0.7 has given the kernel.
func (v *Volume) adoptMappable() {
	inos := v.rules.Mappable()
	v.bg.Go(func() {
		for _, ino := range inos {
			v.OpenMappable(&Caller{Cancel: v.stopped}, ino, false)
		}
	})
}

// checkStorable precedes a READ of the pages x, with the stripe of s locked. It fails unless their
// writeback would succeed.
func (o *op) checkStorable(s *inodeEdit, x span) error {
	end := blocksOf(s.in.Size)
	if s.in.OnlineBlocks >= end || !o.v.rules.IsMappable(s.ino) {
		return nil
	}
	if o.locks[o.nlocks-1].mode != format.LockWrite { // the handle is newer than the READ
		return errAgain
	}
	if err := o.checkOnline(s, 0, end, waitWrite); err != nil {
		return err
	}
	x.to = min(x.to, end)
	unwritten, hasHole, err := o.findUnwritten(s, x)
	switch {
	case err != nil:
		return err
	case hasHole:
		return errNeedsBlocks
	}
	for _, y := range unwritten {
		o.v.notePaged(s.ino, y)
	}
	return nil
}

// findUnwritten returns the preallocated blocks in x, and whether x has a hole.
func (o *op) findUnwritten(s *inodeEdit, x span) (unwritten spans, hasHole bool, _ error) {
	for b := x.from; b < x.to; {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
		if notFound(err) || err == nil && e.Iblock >= x.to {
			return unwritten, true, nil
		}
		if err != nil {
			return nil, false, err
		}
		hasHole = hasHole || e.Iblock > b
		if e.mapped() && e.Flags == format.ExtentUnwritten {
			unwritten.add(span{max(b, e.Iblock), min(e.end(), x.to)})
		}
		b = e.end()
	}
	return unwritten, hasHole, nil
}

// lendBlocks preallocates some of the holes in x for a READ, whose last lock is the write lock.
func (o *op) lendBlocks(ino format.Ino, x span) error {
	s := &o.inodes[o.addInode(ino)]
	s.lk = o.locks[o.nlocks-1].lk
	err := o.changeFull(nil, txn.Allocating, func() error { return o.lendStep(s, x) })
	if err != nil {
		return err
	}
	// The READ may keep its use of the lock beyond the operation, which knows the transaction.
	o.v.locks.Again(s.lk, format.LockWrite)
	o.v.locks.Release(s.lk, format.LockWrite, o.dirty)
	o.v.rules.DropAttributes(ino) // st_blocks counts the blocks
	return nil
}

// lendStep preallocates the first hole in x, or a part of it.
func (o *op) lendStep(s *inodeEdit, x span) error {
	w := &o.win
	x.to = min(x.to, blocksOf(s.in.Size))
	if err := o.load(w, o.v.engine, s.lk, s.ino, x.from, x.to, maxWindow); err != nil {
		return err
	}
	hole := w.at(x.from)
	for hole.Flags != 0 || hole.mapped() {
		hole = w.at(hole.end())
	}
	if hole.Iblock >= min(x.to, w.to) { // a write has filled it meanwhile
		return nil
	}
	n := min(hole.end(), x.to, w.to) - hole.Iblock
	project, err := o.projects.limiting(s)
	if err != nil {
		return err
	}
	blkno, got, err := o.projects.alloc(project, alloc.Place{}, n)
	if err != nil {
		return err
	}
	if err := w.set(Extent{Iblock: hole.Iblock, Blocks: got, Blkno: blkno, Flags: format.ExtentUnwritten}); err != nil {
		return err
	}
	if err := o.store(w, o.tx, s.lk, s.ino); err != nil {
		return err
	}
	if err := o.addBlocks(s, w); err != nil {
		return err
	}
	o.v.noteLent(s.ino, span{hole.Iblock, hole.Iblock + got})
	return o.writeInode(s)
}

// recycle follows an attempt that has found no space. It frees the blocks that no program has
// stored to, and reports whether another attempt may succeed.
func (o *op) recycle() bool {
	if o.isWriteback || o.v.loans.n.Load() == 0 && !o.kernel.Pages {
		return false
	}
	o.unlock()
	o.setAsleep(true) // the page of this call cannot be dropped
	defer o.setAsleep(false)
	hasFreed := o.kernel.Pages && o.v.orphans.awaitDeletions(&o.wait)
	return o.v.returnAllBlocks() || hasFreed
}

// mayOverdraw reports whether a READ may borrow blocks beyond the limit of its project. A project
// can stay at its limit for long, and programs must still be able to read its holes. A store to
// such a page is kept, so the excess has a bound (projectledger.go).
func (o *op) mayOverdraw() bool {
	if o.kernel.IsCopied == nil {
		return false
	}
	o.unlock()
	return o.kernel.IsCopied(o.c)
}

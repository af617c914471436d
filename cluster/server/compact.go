// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/text"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/srch"
)

// compactInputs is how many srch files are made into one.
const compactInputs = 4

// A compaction that fails comes after all others. When it has failed for splitAfter, each of
// its files is compacted alone, so that a damaged one does not delay the others. A compaction
// that still fails waits as long again as it has failed, at most maxBackoff.
const (
	splitAfter = time.Minute
	maxBackoff = time.Hour
)

// backoff is since when a compaction fails, and until when no mount gets it.
type backoff struct{ since, until time.Time }

// compactor hands out the compaction of search files, which are in srch_root.
type compactor struct {
	store *store.Store
	log   *slog.Logger
	// mayWrite returns an error unless a mount may get blocks for work in the background.
	mayWrite func(h *store.Hold, rid format.Rid) error
	backoffs sync.Map // maps the id of a compaction to its backoff
}

// errNoCompact says that there is no work on srch files.
var errNoCompact = errors.New("server: no srch files to compact")

// get gives a mount work on srch files; Nr is 0 if there is none. A compaction
// is an item: busy while a mount works on it, pending between its pieces, when any
// mount may go on. See doc/reference/protocol.md#search-file-compaction.
func (k *compactor) get(ctx context.Context, rid format.Rid) (c format.SrchCompact, err error) {
	if _, _, err := k.find(&k.store.Written().SrchRoot, rid); errors.Is(err, errNoCompact) {
		return c, nil // most of the time, and without waiting for a commit
	}
	err = k.store.Update(ctx, func(h *store.Hold) (err error) {
		c, err = k.handOut(h, rid)
		return err
	})
	if err != nil {
		c = format.SrchCompact{}
	}
	if errors.Is(err, errNoCompact) {
		err = nil
	}
	return c, err
}

// find looks for work in srch_root. In this order: the compaction that the mount is busy
// with already, because it did not get the response; a pending one, at best one that frees
// space; files that no compaction has; the one whose backoff ended first. at is the key of
// its item, if it has one.
func (k *compactor) find(root *format.BtreeRoot, rid format.Rid) (c format.SrchCompact, at format.Key, err error) {
	taken := make(map[format.Blkno]bool)
	best := time.Now() // the end of c's backoff
	from, to := format.KeySrchPending(0), format.KeySrchBusy(^format.Rid(0), ^uint64(0))
	err = btree.Walk(k.store.Cache(), root, &from, &to, func(it *btree.Item) error {
		v, err := store.Value[format.SrchCompact](k.store.Cache(), it)
		if err != nil {
			return err
		}
		for i := range v.In {
			taken[v.In[i].File.Ref.Blkno] = true
		}
		until := k.backoff(v.ID).until
		better := until.Before(best) ||
			until.Equal(best) && c.Flags&format.SrchCompactDelete < v.Flags&format.SrchCompactDelete
		switch {
		case it.Key.Type == format.TypeSrchPend && better:
			c, at, best = v, it.Key, until
		case it.Key.Type == format.TypeSrchBusy && format.Rid(it.Key.Second) == rid:
			c, at, best = v, it.Key, time.Time{}
		}
		return nil
	})
	if err == nil && !best.IsZero() {
		fresh, none := k.fresh(root, taken)
		if c.Nr == 0 || !errors.Is(none, errNoCompact) {
			c, at, err = fresh, format.Key{}, none
		}
	}
	if err != nil && !errors.Is(err, errNoCompact) {
		err = fmt.Errorf("server: srch files: %w", err)
	}
	return c, at, err
}

// errEnough ends a walk.
var errEnough = errors.New("server: enough items")

// fresh makes a compaction of log files, or of sorted files of one size class.
// Keys are in the order of size, so that a class is found in one piece.
func (k *compactor) fresh(root *format.BtreeRoot, taken map[format.Blkno]bool) (c format.SrchCompact, err error) {
	last := 0
	from, to := format.KeySrchLog(0), format.KeySrchFile(^uint64(0), ^format.Blkno(0))
	err = btree.Walk(k.store.Cache(), root, &from, &to, func(it *btree.Item) error {
		f, err := store.Value[format.SrchFile](k.store.Cache(), it)
		if err != nil || taken[f.Ref.Blkno] {
			return err
		}
		class, phase := -1, uint8(format.SrchCompactLog)
		if it.Key.Type == format.TypeSrchFile {
			class, phase = srch.Order(f.Blocks), format.SrchCompactSorted
		}
		if c.Nr == 0 || class != last {
			c = format.SrchCompact{ID: uint64(f.Ref.Blkno), Flags: phase}
			last = class
		}
		c.In[c.Nr].File = f
		if c.Nr++; c.Nr == compactInputs {
			return errEnough
		}
		return nil
	})
	switch {
	case err == errEnough:
		return c, nil
	case err == nil:
		err = errNoCompact
	}
	return format.SrchCompact{}, err
}

// handOut assigns a compaction to the mount and gives it blocks.
func (k *compactor) handOut(h *store.Hold, rid format.Rid) (c format.SrchCompact, err error) {
	if err := k.mayWrite(h, rid); err != nil {
		return c, err
	}
	root := &h.Super().SrchRoot
	c, at, err := k.find(root, rid)
	if err != nil {
		return c, err
	}
	need := srch.CompactRoom(&c)
	spare := spareMeta(h)
	if c.Flags&format.SrchCompactDelete != 0 {
		spare = h.SpareMeta()
	}
	if uint64(c.MetaAvail.FirstNr)+spare < uint64(need) {
		return c, errNoCompact // the compaction has to wait until there is space again
	}
	busy := format.KeySrchBusy(rid, c.ID)
	if at != busy {
		e := treeEdit{h: h}
		if at != (format.Key{}) {
			e.remove(root, at)
		}
		e.insert(root, busy, format.Bytes(&c))
		if err := e.end(); err != nil {
			return c, err
		}
	}
	err = k.lend(h, &busy, &c, need)
	if err != nil && !alloc.IsBroken(err) && !errors.Is(err, alloc.ErrNoSpace) { // a list may be damaged
		if k.backoff(c.ID).since.IsZero() {
			k.log.Error("search files cannot be compacted for want of blocks, others are: see scoutfs df, "+
				"and run scoutfs check if metadata is not full", "id", c.ID, "err", err)
		}
		err = errors.Join(err, k.postpone(h, &busy, &c))
	}
	return c, err
}

// lend gives a busy compaction blocks to allocate, and takes back what its last piece
// freed: that can be used again, since the piece is durable.
func (k *compactor) lend(h *store.Hold, busy *format.Key, c *format.SrchCompact, need uint32) error {
	root := &h.Super().SrchRoot
	if _, err := emptyLists(h, root, busy, format.Bytes(c), &c.MetaFreed); err != nil {
		return err
	}
	_, err := h.FillMeta(&c.MetaAvail, uint64(need))
	if serr := h.Update(root, busy, format.Bytes(c)); serr != nil {
		return &alloc.BrokenError{Cause: serr, Undo: err}
	}
	if err == nil && c.MetaAvail.FirstNr < need {
		err = alloc.ErrNoSpace
	}
	if err != nil {
		return fmt.Errorf("server: metadata blocks for a compaction: %w", err)
	}
	return nil
}

// commit records what a mount did for a compaction. It fails with ENOENT if the
// mount does not have that (any more): repeating it is harmless.
func (k *compactor) commit(ctx context.Context, rid format.Rid, c *format.SrchCompact) error {
	return k.store.UpdateUntil(ctx, func(h *store.Hold) (bool, error) { return k.commitPiece(h, rid, c) })
}

// commitPiece does a hold's worth of it; done is false if it must be repeated.
func (k *compactor) commitPiece(h *store.Hold, rid format.Rid, c *format.SrchCompact) (done bool, err error) {
	root, busy := &h.Super().SrchRoot, format.KeySrchBusy(rid, c.ID)
	it, err := btree.Lookup(k.store.Cache(), root, &busy, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return false, syscall.ENOENT
	}
	if err != nil {
		return false, fmt.Errorf("server: compaction %d of %s: %w", c.ID, text.Hex16(rid), err)
	}
	old, err := store.Value[format.SrchCompact](k.store.Cache(), &it)
	if err != nil {
		return false, err
	}
	if c.Flags&format.SrchCompactError != 0 {
		return true, k.postpone(h, &busy, &old)
	}
	// If all files were gone before, a part of the lists may have been given back
	// since c was sent: the item knows what is left.
	next := old
	if !srch.Deleted(&old) {
		if err := k.checkResult(h, &old, c); err != nil {
			k.log.Error("bad result of a compaction: see the log of that mount, and report this as a bug",
				"rid", text.Hex16(rid), "id", c.ID, "err", err)
			return false, fmt.Errorf("server: compaction %d of %s: %w: %w", c.ID, text.Hex16(rid), syscall.EINVAL, err)
		}
		next = *c
		next.Flags &^= format.SrchCompactDone
	}
	k.backoffs.Delete(c.ID)
	switch {
	case srch.Deleted(&next):
		done, err = emptyLists(h, root, &busy, format.Bytes(&next), &next.MetaAvail, &next.MetaFreed)
		if done && err == nil {
			err = h.Delete(root, &busy)
		}
		return done, err
	case c.Flags&format.SrchCompactDone != 0:
		return true, k.replaceFiles(h, &busy, &next)
	}
	return true, k.makePending(h, &busy, format.Bytes(&next))
}

// checkResult refuses a result that does not fit the compaction that the mount got, or
// that could not be used later, when it is too late to refuse it.
func (k *compactor) checkResult(h *store.Hold, old, c *format.SrchCompact) error {
	const results = format.SrchCompactDone
	switch {
	case c.Flags&^results != old.Flags || c.Nr != old.Nr:
		return fmt.Errorf("flags %#x for %d files, were %#x for %d", c.Flags, c.Nr, old.Flags, old.Nr)
	case c.Flags&format.SrchCompactDelete != 0 && srch.Deleted(c) != (c.Flags&results != 0):
		return fmt.Errorf("flags %#x, but all files are gone: %v", c.Flags, srch.Deleted(c))
	case c.MetaAvail.TotalNr > old.MetaAvail.TotalNr:
		return fmt.Errorf("%d of %d blocks are left", c.MetaAvail.TotalNr, old.MetaAvail.TotalNr)
	}
	for i := range c.In {
		if c.In[i].File != old.In[i].File {
			return fmt.Errorf("file %d is another one", i)
		}
	}
	for _, list := range []*format.AllocList{&c.MetaAvail, &c.MetaFreed} {
		if err := checkList(h, list); err != nil {
			return err
		}
	}
	return srch.Verify(k.store.Cache(), &c.Out)
}

// replaceFiles replaces the input files of a compaction with its output file, and makes the
// compaction one that frees the input files.
func (k *compactor) replaceFiles(h *store.Hold, busy *format.Key, c *format.SrchCompact) error {
	root := &h.Super().SrchRoot
	e := treeEdit{h: h}
	for i := range c.In[:c.Nr] {
		in := &c.In[i]
		key := format.KeySrchLog(in.File.Ref.Blkno)
		if c.Flags&format.SrchCompactSorted != 0 {
			key = format.KeySrchFile(in.File.Blocks, in.File.Ref.Blkno)
		}
		e.remove(root, key)
		in.Blk, in.Pos = 0, 0
	}
	if c.Out.Blocks > 0 { // else everything was a pair
		e.insert(root, format.KeySrchFile(c.Out.Blocks, c.Out.Ref.Blkno), format.Bytes(&c.Out))
	}
	c.Out, c.Flags = format.SrchFile{}, format.SrchCompactDelete
	e.remove(root, *busy)
	e.insert(root, format.KeySrchPending(c.ID), format.Bytes(c))
	err := e.end()
	// which the mount would take for an answer to a resent result
	if errors.Is(err, btree.ErrNotFound) && !alloc.IsBroken(err) {
		err = fmt.Errorf("server: compaction %d has files that are not in srch_root: %w", c.ID, syscall.EINVAL)
	}
	return err
}

// backoff is what is known of a compaction's failures since its last success.
func (k *compactor) backoff(id uint64) backoff {
	v, _ := k.backoffs.Load(id)
	b, _ := v.(backoff)
	return b
}

// postpone makes a compaction that failed pending again. Only the mount knows why it failed.
func (k *compactor) postpone(h *store.Hold, busy *format.Key, c *format.SrchCompact) error {
	now := time.Now()
	b := k.backoff(c.ID)
	if b.since.IsZero() {
		b.since = now
	}
	b.until = now
	if failing := now.Sub(b.since); failing >= splitAfter {
		b.until = now.Add(min(failing, maxBackoff))
		if c.Nr > 1 {
			err := k.split(h, busy, *c)
			if !errors.Is(err, btree.ErrExist) || alloc.IsBroken(err) {
				return err
			}
			// Another compaction has the id of a part, which changes: the next failure may do it.
		}
	}
	k.backoffs.Store(c.ID, b)
	return k.makePending(h, busy, format.Bytes(c))
}

// split makes a pending compaction of each file of a busy one, from the start. The output
// file that was begun is deleted.
func (k *compactor) split(h *store.Hold, busy *format.Key, c format.SrchCompact) error {
	from, to := format.KeySrchBusy(0, 0), format.KeySrchBusy(^format.Rid(0), ^uint64(0))
	err := btree.Walk(k.store.Cache(), &h.Super().SrchRoot, &from, &to, func(it *btree.Item) error {
		if it.Key.Third == uint64(c.Out.Ref.Blkno) { // would be in the way when that one is pending again
			return btree.ErrExist
		}
		return nil
	})
	if err != nil {
		return err
	}
	e := treeEdit{h: h}
	e.remove(&h.Super().SrchRoot, *busy)
	part := format.SrchCompact{Flags: c.Flags, Nr: 1, MetaAvail: c.MetaAvail, MetaFreed: c.MetaFreed}
	add := func(in format.SrchInput) {
		part.ID, part.In[0] = uint64(in.File.Ref.Blkno), in
		e.insert(&h.Super().SrchRoot, format.KeySrchPending(part.ID), format.Bytes(&part))
		part.MetaAvail, part.MetaFreed = format.AllocList{}, format.AllocList{} // the first has them
	}
	for _, in := range c.In[:c.Nr] {
		if c.Flags&format.SrchCompactDelete == 0 {
			in.Blk, in.Pos = 0, 0
		}
		add(in)
	}
	if c.Out.Blocks > 0 {
		part.Flags = format.SrchCompactDelete
		add(format.SrchInput{File: c.Out})
	}
	return e.end()
}

// makePending makes a busy compaction pending, with another value.
func (k *compactor) makePending(h *store.Hold, busy *format.Key, val []byte) error {
	e := treeEdit{h: h}
	e.remove(&h.Super().SrchRoot, *busy)
	e.insert(&h.Super().SrchRoot, format.KeySrchPending(busy.Third), val)
	return e.end()
}

// release makes the compactions that a mount was busy with pending again, so that another
// mount continues after their last commit.
func (k *compactor) release(h *store.Hold, rid format.Rid) error {
	for {
		from := format.KeySrchBusy(rid, 0)
		it, err := btree.Next(k.store.Cache(), &h.Super().SrchRoot, &from, nil)
		if errors.Is(err, btree.ErrNotFound) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("server: srch items of %s: %w", text.Hex16(rid), err)
		}
		if it.Key.Type != format.TypeSrchBusy || it.Key.Second != uint64(rid) {
			return nil
		}
		if err := k.makePending(h, &it.Key, it.Val); err != nil {
			return err
		}
	}
}

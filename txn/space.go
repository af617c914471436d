// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"slices"
	"time"

	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/srch"
)

// Triggers of a commit. See doc/reference/protocol.md#mount-commits.
const (
	minMetaRoom  = 16    // metadata blocks
	minDataAvail = 65536 // data blocks
	leafShare    = 8192  // bytes of dirty items that may need one more leaf
)

// need is how many metadata blocks must be left so that the commit can write
// all dirty items: each page may touch a leaf and split it, full pages more.
func (e *Engine) need() int64 {
	items := 2*e.cache.dirtyNr.Load() + e.cache.dirtyBytes.Load()/leafShare
	return max(items, minMetaRoom) + e.space.reserve.Load()
}

// short reports whether the transaction has too few metadata blocks left for
// extra changes besides its commit.
func (e *Engine) short(extra int) bool {
	need := e.need() + int64(extra)
	return e.space.roomAvail.Load() < need || e.space.roomFreed.Load() < need
}

// opShare is how many metadata blocks the commit may need for what one
// operation changes, besides what it frees: a rename changes items in some 14
// pages, each of which may be new, and a long xattr fills eight leaves. It is
// reserved for every holder, because not all of its changes are known yet. It is not
// reserved for a new operation without other holders: where metadata is nearly used
// up, single operations must still be able to free some.
const opShare = 32

// tight reports whether a new operation must wait for the next transaction, given the
// number of holders.
func (e *Engine) tight(holders int) bool {
	s, c, n := &e.space, e.cache, &e.stats.causes
	switch {
	case s.spent.Load(), e.short(opShare * holders):
		n.TransCommitMetaAllocLow.Add(1)
	case s.dataAvail.Load() < minDataAvail && !s.dataLow.Load():
		n.TransCommitDataAllocLow.Add(1)
	case c.dirtyBytes.Load() > c.budget/2 || c.dirtyNr.Load() > max(c.budget/maxFrame*3/4, 4):
		n.TransCommitDirtyMetaFull.Add(1)
	default:
		return false
	}
	return true
}

// publishLocked stores the space that is left in the atomic fields.
func (s *space) publishLocked() {
	avail, freed := s.pair.Room()
	s.roomAvail.Store(int64(avail))
	s.roomFreed.Store(int64(freed))
	s.dataAvail.Store(s.data.TotalAvail())
	da, df := s.data.Roots()
	cost := 2*alloc.ExtentCost(&da) + alloc.ExtentCost(&df) + 2 + extentShare*(s.reserved+len(s.frees)+s.undone)
	if n := len(s.srch); n > 0 {
		cost += n*srch.MaxEntrySize/format.SrchMaxStart + srchPath
	}
	s.reserve.Store(int64(cost))
}

// extentShare is how many blocks a change of an extent tree takes at most when there
// are many changes: most of them are in the same leaves.
const extentShare = 8

// srchPath is how many blocks appending to a log file takes besides the
// entries' own.
const srchPath = 16

// keep applies an operation's frees and counts when it ends with Done.
func (s *space) keep(t *Tx) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved -= len(t.frees)
	for _, x := range t.frees {
		s.freeLocked(x)
	}
	s.inodes += t.inodes
	s.srch = append(s.srch, t.srch...)
	s.publishLocked()
}

// freeLocked frees data blocks, now or at the latest in the commit.
func (s *space) freeLocked(x extent) {
	err := s.broken
	if err == nil {
		err = s.data.Free(&s.tree, x.start, x.n)
	}
	if err != nil {
		s.breakLocked(err)
		s.frees = append(s.frees, x)
	}
}

// breakLocked records an error after which the trees must not be written.
func (s *space) breakLocked(err error) {
	if s.broken == nil && alloc.IsBroken(err) {
		s.broken = err
	}
}

// takeBack undoes an operation's allocations.
func (s *space) takeBack(t *Tx) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved -= len(t.frees)
	s.undone += len(t.allocs)
	for _, x := range slices.Backward(t.allocs) {
		s.data.Unalloc(x.start, x.n)
	}
	s.publishLocked()
}

// dataRetry decides what an operation gets that finds no data blocks: another try after
// a commit, or ENOSPC. A commit turns freed blocks into free ones, and the server may
// have got blocks since the transaction was opened, for example from a mount that was
// reclaimed. If a commit that was requested for this brings no blocks, the next
// operation gets ENOSPC, so that no operation retries for ever. That operation may come
// several transactions later, if other mounts request commits all the time.
type dataRetry uint8

const (
	commitUntried      dataRetry = iota
	commitRequested              // an operation waits for the commit to bring data blocks
	commitFreedNothing           // the requested commit brought none
	enospcReported               // the commit brought none, and an operation has got ENOSPC
)

// request records that an operation found no data blocks. It reports whether the
// operation is to try again after the commit; if not, it fails with ENOSPC.
func (r *dataRetry) request() (again bool) {
	if *r >= commitFreedNothing {
		*r = enospcReported
		return false
	}
	*r = commitRequested
	return true
}

// opened records that a commit has ended and whether the new transaction has data blocks.
func (r *dataRetry) opened(hasData bool) {
	if hasData || *r != commitRequested && *r != commitFreedNothing {
		*r = commitUntried
		return
	}
	*r = commitFreedNothing
}

// freeAllLocked repeats the frees that failed. If the transaction has no room for some,
// they are left for the next one: a crash then leaks blocks, but the commit ends. The
// room is reserved, and this is the first step of a commit, so that this should not
// happen.
func (s *space) freeAllLocked() error {
	for len(s.frees) > 0 {
		last := len(s.frees) - 1
		x := s.frees[last]
		err := s.data.Free(&s.tree, x.start, x.n)
		if errors.Is(err, alloc.ErrAgain) {
			return nil
		}
		if err != nil {
			s.breakLocked(err)
			return err
		}
		s.frees = s.frees[:last]
	}
	return nil
}

// appendSrchLocked writes the search entries to the log file. Without room it leaves
// them for the next transaction, as freeAllLocked does.
func (s *space) appendSrchLocked() error {
	err := srch.AppendLog(&s.tree, &s.lt.SrchFile, s.srch)
	if err == nil {
		s.srch = nil
	}
	if errors.Is(err, alloc.ErrAgain) {
		return nil
	}
	return err
}

// lowMetaInterval is the minimum age of a transaction that is committed only because
// metadata was low when it was opened.
const lowMetaInterval = time.Second

// MetadataLow reports whether the open transaction refuses Allocating operations.
func (e *Engine) MetadataLow() bool { return e.space.metaLow.Load() }

// commitAfterENOSPC starts a commit after an operation was refused because metadata is
// low. The next transaction shows whether it still is, and log merges, which free
// metadata, need commits to progress.
func (e *Engine) commitAfterENOSPC() {
	if opened := e.space.opened.Load(); time.Since(*opened) >= lowMetaInterval {
		e.SyncAsync()
	}
}

// install makes lt, which the server sent, the open transaction.
func (s *space) install(lt *format.LogTrees) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lt.GetTransSeq <= s.lt.GetTransSeq || lt.GetTransSeq <= lt.CommitTransSeq {
		return errors.New("server opened a transaction that is not new")
	}
	s.pair.Reset(s.tree.Writer, lt.MetaAvail, lt.MetaFreed)
	s.data.Reset(lt.DataAvail, lt.DataFreed)
	s.lt = *lt
	s.undone = 0
	s.retry.opened(s.data.TotalAvail() > 0)
	now := time.Now()
	s.opened.Store(&now) // commitAfterENOSPC reads this as soon as metaLow is set
	s.metaLow.Store(lt.MetaAvail.Flags&format.AllocFlagLow != 0)
	s.dataLow.Store(lt.DataAvail.Flags&format.AllocFlagLow != 0)
	s.spent.Store(false)
	s.publishLocked()
	return nil
}

// maxFinished is how many calls of [Engine.FinishFile] can wait for the next allocation.
const maxFinished = 256

// FinishFile says that a writer has closed a file, so that other files may be placed right behind
// it. It never waits for a commit, and drops the hint instead.
func (e *Engine) FinishFile(ino format.Ino) {
	select {
	case e.space.finished <- ino:
	default:
	}
}

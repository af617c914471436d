// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
)

const (
	// Lists of free metadata blocks are filled up to FillTarget when their first block has
	// fewer than FillLow. See doc/reference/protocol.md#block-flow.
	FillLow    = 4092
	FillTarget = format.AllocListNr

	// drainBudget bounds the work of one commit for lists of freed blocks.
	drainBudget = 2048
	// ownLeast is how many metadata blocks each of the store's own lists gets before
	// mounts get any.
	ownLeast = 4 * HoldBudget
	// maxRotations is how often in a row a commit is made only to get room.
	maxRotations = 4
)

// Run makes commits until Shut.
func (s *Store) Run() {
	defer s.commits.abandon()
	for s.commits.next() {
		s.o.Counters.ServerCommitWorker.Add(1)
		err := s.commit()
		s.o.OnCommit(err)
		s.commits.finish(s.room(), err)
	}
}

// Commit has fn change trees and makes that durable in one write of the super block, for
// a volume that no server serves: Run must not run, and Commit is not safe for concurrent use.
// After an error of fn nothing is written. After any error only Close may be called.
func (s *Store) Commit(fn func(h *Hold) error) error {
	for n := 0; s.room().least() < 3*HoldBudget; n++ {
		if n == maxRotations {
			return fmt.Errorf("server: metadata blocks for a commit: %w", alloc.ErrNoSpace)
		}
		if err := s.commit(); err != nil { // fills the lists
			return err
		}
	}
	s.mu.Lock()
	err := fn(s.newHold())
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return s.commit()
}

func (s *Store) room() room {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.roomLocked()
}

func (s *Store) roomLocked() (r room) {
	r.avail, r.freed = s.pair.Room()
	return r
}

// breakLocked ends all commits.
func (s *Store) breakLocked(err error) {
	if s.broken == nil {
		s.broken = err
	}
	s.o.OnBroken(err)
}

// commit writes everything that is dirty and then the super block. After an
// error all of it is still to be written. See doc/reference/protocol.md#server-commits.
func (s *Store) commit() error {
	// A server that was stopped for long may have been replaced: what it takes for
	// free blocks is the other one's by now. The first check may block, so it comes before
	// the lock.
	err := s.check()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.breakLocked(err)
	}
	if s.broken != nil {
		return s.broken
	}
	if err := s.replaceTornLocked(); err != nil {
		return err
	}
	s.pollFillFreedLocked()
	if err := s.turnListsLocked(); err != nil {
		if alloc.IsBroken(err) {
			s.breakLocked(err)
		}
		return err
	}
	if err := s.writer.WriteFlush(); err != nil {
		return fmt.Errorf("server: commit: %w", err)
	}
	return s.writeSuperLocked()
}

// writeSuperLocked ends a commit whose blocks are durable.
func (s *Store) writeSuperLocked() error {
	next := s.super
	next.Seq = s.seq.Load()
	next.Hdr.Seq++
	next.ServerMetaAvail[s.active], next.ServerMetaFreed[s.active] = s.pair.Avail(), s.pair.Freed()
	if err := s.check(); err != nil {
		s.breakLocked(err)
		return err
	}
	if err := s.putSuperLocked(&next); err != nil {
		return fmt.Errorf("server: commit: %w", err)
	}
	s.super = next
	s.written.Store(&next)
	s.drained = false
	s.active = 1 - s.active
	s.startTransLocked()
	return nil
}

// MayWrite returns an error if the server may not write any more. The next commit ends it then.
func (s *Store) MayWrite() error { return s.check() }

// check asks whether this server may still write.
func (s *Store) check() error {
	if err := s.o.Check(); err != nil {
		return fmt.Errorf("server: before a commit writes: %w", err)
	}
	return nil
}

// turnListsLocked prepares the lists of the next commit with blocks of this
// one: refills those to allocate from and turns freed blocks, which no super
// refers to any more, into free extents.
func (s *Store) turnListsLocked() error {
	t := &btree.Tx{Cache: s.cache, Writer: s.writer, Alloc: s.pair}
	o := 1 - s.active
	list := &s.super.ServerMetaAvail[o]
	// Where little is left the rest is for mounts.
	most := max(uint64(list.FirstNr)+s.freeMetaLocked()/2, ownLeast)
	if _, err := s.fillLocked(t, list, most); err != nil && !errors.Is(err, alloc.ErrNoSpace) {
		return fmt.Errorf("server: commit: %w", err)
	}
	freed := &s.super.ServerMetaFreed[o]
	s.holdFreedLocked(freed)
	if _, err := alloc.DrainList(t, s.metaFreedLocked(), freed, drainBudget); err != nil {
		return fmt.Errorf("server: commit: %w", err)
	}
	if s.toFill > 0 {
		s.toFill--
		if err := alloc.FillList(t, freed, s.metaAvailLocked(), format.AllocListNr, format.AllocListNr); err != nil &&
			!errors.Is(err, alloc.ErrNoSpace) {
			return fmt.Errorf("server: commit: %w", err)
		}
		s.o.Counters.AllocFreedFill.Add(1)
	}
	return nil
}

// pollFillFreedLocked takes note of the trigger Options.FillFreed.
func (s *Store) pollFillFreedLocked() {
	if s.o.FillFreed() {
		s.toFill = len(s.super.ServerMetaFreed)
	}
}

// fillLocked fills a list of blocks to allocate, with at most so many. When the
// tree to allocate from runs out it takes from the other: what is in that
// one was freed before the last super was written, so nothing refers to it. done
// is false if the transaction had no room for it.
func (s *Store) fillLocked(t *btree.Tx, list *format.AllocList, most uint64) (done bool, err error) {
	target := uint32(min(most, FillTarget))
	low := min(FillLow, target)
	err = alloc.FillListWith(t, list, s.metaCostLocked, low, target, s.takeUnheldLocked)
	return list.FirstNr >= low, err
}

// startTransLocked begins the next transaction with the other pair of lists,
// and exchanges the trees if the one to allocate from gets low.
// See doc/reference/protocol.md#block-flow.
func (s *Store) startTransLocked() {
	s.pair.Reset(s.writer, s.super.ServerMetaAvail[s.active], s.super.ServerMetaFreed[s.active])
	avail, freed := s.metaAvailLocked().TotalLen, s.metaFreedLocked().TotalLen
	if s.spent || avail < 2*s.o.Reserve() && freed > avail {
		s.source, s.spent = 1-s.source, false
	}
}

// metaCostLocked is the most blocks that a change of either tree needs.
func (s *Store) metaCostLocked() int {
	return max(alloc.ExtentCost(s.metaAvailLocked()), alloc.ExtentCost(s.metaFreedLocked()))
}

func (s *Store) metaAvailLocked() *format.AllocRoot { return &s.super.MetaAlloc[s.source] }
func (s *Store) metaFreedLocked() *format.AllocRoot { return &s.super.MetaAlloc[1-s.source] }

// freeMetaLocked is how many metadata blocks lists can be filled with.
func (s *Store) freeMetaLocked() uint64 {
	return s.metaAvailLocked().TotalLen + s.metaFreedLocked().TotalLen
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"

	"scoutfs/block"
)

// jointFreed is how many freed blocks a joint commit leaves in a list. To drain a few of them would
// add the blocks of an extent tree to each fsync.
const jointFreed = 64

// errDeclined says that a joint commit was not made, although nothing failed in the store.
var errDeclined = errors.New("server: joint commit declined")

// CommitJointly is Update for a change that refers to blocks which are not durable yet: the dirty
// blocks of w, a writer of the same device. It writes them with the store's own, in one batch and
// with one flush. Then it calls ready, which reports whether all else is durable that the change
// refers to. Other changes wait meanwhile, so ready must return soon.
//
// The change has a commit to itself, on the caller's goroutine, and is rolled back unless that gets
// as far as the super block. So no other change sees it early, and fn must have no effect outside
// of the trees that needs an undo.
//
// ok is false if the Store is busy or anything fails. Then the outcome is not known: the caller has
// to make its blocks durable itself, and call Update. See doc/reference/protocol.md#joint-commits.
func (s *Store) CommitJointly(w *block.Writer, ready func() bool, fn func(h *Hold) error) (ok bool) {
	if s.check() != nil || !s.commits.runAlone() {
		return false
	}
	s.mu.Lock()
	err := s.writeJointlyLocked(w, ready, fn)
	if err == nil {
		err = s.writeSuperLocked()
	}
	r := s.roomLocked()
	s.mu.Unlock()
	if !errors.Is(err, errDeclined) {
		s.o.Counters.ServerCommitHold.Add(1)
		s.o.Counters.ServerCommitQueue.Add(1)
		s.o.Counters.ServerCommitWorker.Add(1)
		s.o.OnCommit(err)
	}
	s.commits.finish(r, nil)
	return err == nil
}

// writeJointlyLocked makes the change, and all durable that the next super block refers to. After
// an error the trees are as before. It unlocks the Store while ready runs.
func (s *Store) writeJointlyLocked(w *block.Writer, ready func() bool, fn func(h *Hold) error) (err error) {
	// Without dirty blocks each change goes to a copy, so that the roots are all there is to roll
	// back.
	s.pollFillFreedLocked()
	if s.broken != nil || s.torn || s.writer.DirtyBlocks() > 0 || s.toFill > 0 {
		return errDeclined
	}
	super, avail, freed, drained := s.super, s.pair.Avail(), s.pair.Freed(), s.drained
	defer func() {
		if err != nil {
			s.writer.Discard()
			s.pair.Reset(s.writer, avail, freed)
			s.super, s.drained = super, drained
		}
	}()
	if fn(s.newHold()) != nil || s.listsDueLocked() && s.turnListsLocked() != nil {
		return errDeclined // Update reports the error
	}
	if err := s.writer.WriteFlushWith(w); err != nil {
		return fmt.Errorf("server: commit: %w", err)
	}
	changed := s.super
	s.super = super // readers need not wait for another device
	s.mu.Unlock()
	ok := ready()
	s.mu.Lock()
	if !ok {
		return errDeclined
	}
	s.super = changed
	return nil
}

// listsDueLocked reports whether a joint commit has to refill or drain the lists of the next
// commit.
func (s *Store) listsDueLocked() bool {
	o := 1 - s.active
	return s.super.ServerMetaAvail[o].FirstNr < FillLow || s.super.ServerMetaFreed[o].TotalNr > jointFreed ||
		s.freeMetaLocked() < FillTarget
}

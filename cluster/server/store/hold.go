// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
)

const (
	// HoldBudget is how many blocks a change may allocate, and free.
	// See doc/reference/protocol.md#commit-budget.
	HoldBudget = 500
	// MoveBudget is how much of it one move of extents may use. moveExtents is how many
	// extents it may move, which takes some 50 ms: all other changes wait.
	MoveBudget  = 250
	moveExtents = 4096
)

// Hold is the part of one change in a commit: its way to change the trees of the super
// block. It counts the blocks that the change uses, so that long work can stop in time. It
// is valid until the function that got it returns.
type Hold struct {
	btree.Tx
	s           *Store
	avail, used int // blocks that were allocated, and freed
	extra       int // blocks that it may use beyond HoldBudget
}

var (
	_ btree.Allocator = (*Hold)(nil)
	_ alloc.Roomer    = (*Hold)(nil)
)

func (s *Store) newHold() *Hold {
	h := &Hold{s: s}
	h.Tx = btree.Tx{Cache: s.cache, Writer: s.writer, Alloc: h}
	return h
}

// Update has fn change trees and waits until that is durable. fn runs with the Store
// locked. If it fails, Update does not wait, and what fn changed becomes durable with
// another commit: fn must leave the trees consistent, or return an alloc.BrokenError,
// which ends all commits. An error of the commit means that the outcome is not known.
func (s *Store) Update(ctx context.Context, fn func(h *Hold) error) error {
	if err := s.commits.enter(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	err := s.broken
	if err == nil {
		if err = fn(s.newHold()); alloc.IsBroken(err) {
			s.breakLocked(err)
		}
	}
	r := s.roomLocked()
	s.mu.Unlock()
	return s.commits.leave(r, err)
}

// UpdateUntil is Update for work that may need several commits: fn does as much as one Hold
// allows each time, until it is done or fails.
func (s *Store) UpdateUntil(ctx context.Context, fn func(h *Hold) (done bool, err error)) error {
	for {
		done := false
		err := s.Update(ctx, func(h *Hold) (err error) {
			done, err = fn(h)
			return err
		})
		if err != nil || done {
			return err
		}
	}
}

// Super is the super block that the commit writes.
func (h *Hold) Super() *format.Super { return &h.s.super }

// AllocBlock allocates a metadata block.
func (h *Hold) AllocBlock() (format.Blkno, error) {
	h.avail++
	h.s.o.Counters.AllocAllocMeta.Add(1)
	return h.s.pair.AllocBlock()
}

// FreeBlock frees a metadata block.
func (h *Hold) FreeBlock(b format.Blkno) error {
	h.used++
	h.s.o.Counters.AllocFreeMeta.Add(1)
	return h.s.pair.FreeBlock(b)
}

// Freed is how many blocks the change has freed.
func (h *Hold) Freed() int { return h.used }

// Room is the rest of the change's budget, or of the commit's if that is less.
func (h *Hold) Room() (avail, freed int) {
	avail, freed = h.s.pair.Room()
	budget := HoldBudget + h.extra
	return min(avail, max(budget-h.avail, 0)), min(freed, max(budget-h.used, 0))
}

// Least is how many blocks the change may still allocate and also free.
func (h *Hold) Least() int { return min(h.Room()) }

// Limit has the change behave as if only n blocks of its budget were left to allocate, for
// tests of work that needs several commits.
func (h *Hold) Limit(n int) { h.avail = HoldBudget + h.extra - n }

// Claim makes the budget larger by n, if the commit has so much.
func (h *Hold) Claim(n int) bool {
	if !h.s.commits.claim(n) {
		return false
	}
	h.extra += n
	return true
}

// MetaAvail is the tree of free metadata extents to allocate from.
func (h *Hold) MetaAvail() *format.AllocRoot { return h.s.metaAvailLocked() }

// FreeMeta is how many metadata blocks are free, in trees and in the store's own lists.
func (h *Hold) FreeMeta() uint64 {
	return h.s.freeMetaLocked() + h.s.pair.Avail().TotalNr + h.s.super.ServerMetaAvail[1-h.s.active].TotalNr
}

// SpareMeta is how many metadata blocks mounts may get. No mount gets any further without
// commits, so what the store's own lists lack comes first.
func (h *Hold) SpareMeta() uint64 {
	free := h.s.freeMetaLocked()
	for _, have := range [2]uint64{h.s.pair.Avail().TotalNr, h.s.super.ServerMetaAvail[1-h.s.active].TotalNr} {
		free -= min(free, ownLeast-min(have, ownLeast))
	}
	return free
}

// DonateMeta turns up to n blocks of the store's idle list into free extents. The list keeps
// ownLeast. No super block has these blocks in use, so this change may hand them out.
func (h *Hold) DonateMeta(n uint32) error {
	list := &h.s.super.ServerMetaAvail[1-h.s.active]
	keep := max(list.FirstNr, ownLeast+n) - n
	return alloc.TrimList(&h.Tx, h.MetaAvail(), list, keep, MoveBudget/2)
}

// FillMeta fills a list with free metadata blocks, up to at most most. done is false if
// the budget did not suffice.
func (h *Hold) FillMeta(list *format.AllocList, most uint64) (done bool, err error) {
	return h.s.fillLocked(&h.Tx, list, most)
}

// TakeMeta frees the blocks of a list, which is empty afterwards. done is false if the
// budget did not suffice for all.
func (h *Hold) TakeMeta(list *format.AllocList) (done bool, err error) {
	// Not into the list that this commit fills, but into the one that becomes free extents
	// after this commit is durable.
	err = alloc.SpliceList(&h.Tx, &h.s.super.ServerMetaFreed[1-h.s.active], list)
	if errors.Is(err, alloc.ErrAgain) {
		return false, nil
	}
	return err == nil, err
}

// MoveData moves data extents, as far as one move may go. Trees that are so high that no
// move gets anywhere are damaged.
func (h *Hold) MoveData(dst, src *format.AllocRoot, o alloc.MoveOptions) (done bool, err error) {
	if alloc.ExtentCost(src)+alloc.ExtentCost(dst) > MoveBudget {
		return false, &format.CorruptError{Device: h.s.cache.Device().Name(), Blkno: src.Root.Ref.Blkno,
			Reason: fmt.Sprintf("server: free data extents in trees of height %d and %d", src.Root.Height,
				dst.Root.Height)}
	}
	all := (o.Total == 0 || o.Total >= src.TotalLen) && o.ExceptStart == o.ExceptEnd
	if all && src.Root.Height > dst.Root.Height {
		// All is to be in dst, so it may as well come out of the smaller tree.
		src.Root, dst.Root = dst.Root, src.Root
		src.TotalLen, dst.TotalLen = dst.TotalLen, src.TotalLen
		o.Total = 0
	}
	o.Budget, o.Extents = MoveBudget, moveExtents
	h.s.o.Counters.AllocMove.Add(1)
	_, done, err = alloc.MoveExtents(&h.Tx, dst, src, o)
	return done, err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"scoutfs/alloc"
	"scoutfs/format"
)

// A pin rests on two facts. All blocks are allocated from lists, and what is in a list or in a tree
// of free extents when the pin is taken is free in the pinned super block. A block that was in use
// can enter a list only by way of a tree, and can enter a tree only when a commit drains a list of
// freed blocks. So a pin notes blocks at the drain, and fills pass over them. Nothing else changes,
// and no rollback has to undo a note: it is a fact about the pinned super block, or errs on the
// safe side. See doc/reference/protocol.md#pins.

// PinState says whether a pin has ended, and why.
type PinState uint32

// The states of a pin.
const (
	PinHolds    PinState = iota
	PinDropped           // the holder has dropped it, or the records of free blocks cannot be read
	PinLowSpace          // the volume needed the pin's blocks
)

// Pin keeps the blocks of one super block from being used again. The zero value is ready for
// [Store.Pin]. Its methods never block.
type Pin struct {
	state atomic.Uint32
	super atomic.Pointer[format.Super]

	// These are guarded by the Store.
	free   bitmap // blocks that are known to be free in super
	held   bitmap // other blocks that were freed since
	nrHeld int
}

// Super is the pinned super block, or nil before the pin was taken. It must not be changed.
func (p *Pin) Super() *format.Super { return p.super.Load() }

// State says whether the pin holds. It leaves PinHolds before any block of the pin is handed out.
func (p *Pin) State() PinState { return PinState(p.state.Load()) }

// Drop ends the pin, also one that is still being taken.
func (p *Pin) Drop() { p.end(PinDropped) }

func (p *Pin) end(why PinState) { p.state.CompareAndSwap(uint32(PinHolds), uint32(why)) }

// errPinned ends the change that takes a pin, which needs no commit.
var errPinned = errors.New("server: pinned")

// Pin has p pin the last super block that was written. It makes no commit, unless the last one has
// failed.
func (s *Store) Pin(ctx context.Context, p *Pin) error {
	// As a change it never runs in the middle of a joint commit.
	err := s.UpdateUntil(ctx, func(*Hold) (bool, error) {
		if s.drained {
			return false, nil
		}
		p.free, p.held = bitmap{}, bitmap{}
		p.super.Store(s.Written())
		s.pins = append(s.pins, p)
		return true, errPinned
	})
	if !errors.Is(err, errPinned) {
		return err
	}
	s.noteLists(p)
	return nil
}

// noteLists records that the entries of the pinned super block's lists are free in it. Otherwise
// the pin would hold some GiB that it does not need. So a list that cannot be read does no harm.
//
// The lists of merges and compactions are left out: a merge frees blocks that fs_root still has.
func (s *Store) noteLists(p *Pin) {
	sup := p.Super()
	lists := slices.Concat(sup.ServerMetaAvail[:], sup.ServerMetaFreed[:])
	_ = WalkLogTrees(s.cache, &sup.LogsRoot, func(lt *format.LogTrees) error {
		lists = append(lists, lt.MetaAvail, lt.MetaFreed)
		return nil
	})
	free := bitmap{}
	for i := range lists {
		_ = alloc.WalkList(s.cache, &lists[i], func(_ format.BlockRef, entries []uint64) error {
			for _, e := range entries {
				free.add(format.Blkno(e))
			}
			return nil
		})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.free.addAll(free)
	p.nrHeld -= p.held.removeAll(free)
}

// pinsLocked returns the pins that hold, and forgets the others.
func (s *Store) pinsLocked() []*Pin {
	s.pins = slices.DeleteFunc(s.pins, func(p *Pin) bool { return p.State() != PinHolds })
	return s.pins
}

// dropPinsLocked ends all pins after an error that only they have met.
func (s *Store) dropPinsLocked() {
	for _, p := range s.pins {
		p.Drop()
	}
}

// holdFreedLocked lets the pins note the blocks of a list that is about to be drained.
func (s *Store) holdFreedLocked(list *format.AllocList) {
	s.drained = true
	pins := s.pinsLocked()
	if len(pins) == 0 {
		return
	}
	err := alloc.WalkList(s.cache, list, func(_ format.BlockRef, entries []uint64) error {
		for _, p := range pins {
			for _, e := range entries {
				if b := format.Blkno(e); !p.free.has(b) && p.held.add(b) {
					p.nrHeld++
				}
			}
		}
		return nil
	})
	if err != nil {
		s.dropPinsLocked()
	}
}

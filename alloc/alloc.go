// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package alloc allocates and frees blocks: the lists of single metadata
// blocks that one transaction uses, the trees of free extents between which
// space moves, and the data space of a mount.
//
// Units: metadata blocks are 64 KiB, data blocks 4 KiB; lengths and totals
// count blocks. A list is a chain of list blocks, newest first; a tree holds
// every free extent twice, by position and by size class:
//
//	AllocList head -> | next | start | nr | blknos[8185] | -> | ... | -> nil
//	                            '-- live: blknos[start:start+nr]
//	AllocRoot -> btree: zone 36 {last block, length}   zone 40 {^order, last block, length}
//
// Metadata flows from a tree into lists ([FillList]), through transactions
// ([Pair]), and back ([SpliceList], [DrainList]). Data moves between trees
// ([MoveExtents]) and is cut up by [Data].
//
// A transaction never allocates a block that it has freed, and a committer must not
// drain a list before the transaction that filled it is durable. This keeps every block
// of the last written super intact.
//
// Failures: each function leaves list, tree and heads consistent with each
// other when it returns an error, so that the caller can store them as they
// are, except for a [BrokenError]. The room that the transaction's allocator has left
// limits the work. A function that needs more returns [ErrAgain] before it changes
// anything, or does a part and reports that.
//
// Nothing here locks: one transaction's lists and trees belong to one caller.
package alloc

import (
	"errors"
	"fmt"
	"math"
	"syscall"

	"scoutfs/btree"
	"scoutfs/format"
)

// errnoError is a sentinel that reads as text and matches an errno.
type errnoError struct {
	text  string
	errno syscall.Errno
}

func (e *errnoError) Error() string        { return e.text }
func (e *errnoError) Is(target error) bool { return target == e.errno }

// ErrNoSpace is the error if there is no free block left. It matches syscall.ENOSPC.
var ErrNoSpace error = &errnoError{"no free blocks", syscall.ENOSPC}

// ErrAgain is the error if the transaction has too little room left for the change, or
// only for a part of it: commit and repeat. It matches syscall.ENOBUFS.
var ErrAgain error = &errnoError{"no room left in this transaction", syscall.ENOBUFS}

// BrokenError is the error of a change that failed half way and could not be undone:
// the trees in memory contradict each other. The transaction must be
// discarded unwritten. It matches syscall.EIO.
type BrokenError struct {
	Cause error // why the change failed
	Undo  error // why the undo failed; may be nil
}

// Error names both failures.
func (e *BrokenError) Error() string {
	if e.Undo == nil {
		return fmt.Sprintf("alloc: transaction must be discarded: %v", e.Cause)
	}
	return fmt.Sprintf("alloc: transaction must be discarded: %v (undo: %v)", e.Cause, e.Undo)
}

// Unwrap returns the first failure.
func (e *BrokenError) Unwrap() error { return e.Cause }

// Is makes errors.Is(err, syscall.EIO) true.
func (e *BrokenError) Is(target error) bool { return target == syscall.EIO }

// IsBroken reports whether the transaction must be discarded after err.
func IsBroken(err error) bool {
	var b *BrokenError
	return errors.As(err, &b)
}

// Roomer is an allocator with limits: Room returns how many more blocks it can allocate
// and free in its transaction. An allocator without it is unlimited.
type Roomer interface {
	Room() (avail, freed int)
}

// Blocks that changes of free-extent trees may use.
// See doc/reference/protocol.md#block-flow.
const (
	extentBlocks = 15 // the worst case for each level of a tree, and for one more level
	moveReserve  = 50 // the blocks that moves leave for the rest of the commit
)

// ExtentCost is the most blocks that one change of root's tree allocates or
// frees.
func ExtentCost(root *format.AllocRoot) int {
	return extentBlocks * (1 + int(root.Root.Height))
}

// roomOf is the smaller of the allocator's two rooms.
func roomOf(a btree.Allocator) int {
	r, ok := a.(Roomer)
	if !ok {
		return math.MaxInt32
	}
	avail, freed := r.Room()
	return min(avail, freed)
}

// NeedRoom returns ErrAgain if a has less than n blocks of room.
func NeedRoom(a btree.Allocator, n int) error {
	if roomOf(a) < n {
		return ErrAgain
	}
	return nil
}

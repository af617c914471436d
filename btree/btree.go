// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// Kind describes btree blocks, of all trees and levels, to the block cache.
var Kind = &block.Kind{Magic: format.MagicBtree, Verify: VerifyBlock}

// treeError is a sentinel that matches one errno.
type treeError struct {
	msg   string
	errno syscall.Errno
}

func (e *treeError) Error() string        { return e.msg }
func (e *treeError) Is(target error) bool { return target == e.errno }

// ErrNotFound is the error if the tree has no such item. It matches syscall.ENOENT.
var ErrNotFound error = &treeError{"btree: item not found", syscall.ENOENT}

// ErrExist is the error if the tree has an item with the key already. It matches
// syscall.EEXIST.
var ErrExist error = &treeError{"btree: item exists", syscall.EEXIST}

// ErrInvalid is the error if a value is longer than [format.MaxValue], or a caller
// broke another rule. It matches syscall.EINVAL.
var ErrInvalid error = &treeError{"btree: invalid argument", syscall.EINVAL}

// Allocator allocates and frees the metadata blocks of one transaction.
// FreeBlock may be called for blocks of older transactions, whose contents
// must stay on the device until the transaction has committed, and for blocks
// that AllocBlock returned in this one.
type Allocator interface {
	AllocBlock() (format.Blkno, error)
	FreeBlock(format.Blkno) error
}

// Tx changes trees in one transaction. It is not safe for concurrent use; readers of
// older roots may run at the same time.
//
// After an error the tree is valid and without the change, though blocks may have been
// copied, split, joined or compacted. All methods may read blocks from the device, and so
// block. They fail with errors of Cache.Read ([format.CorruptError], [format.StaleError],
// I/O errors), with those of Alloc, and with the errors that each method names.
type Tx struct {
	Cache  *block.Cache
	Writer *block.Writer
	Alloc  Allocator

	// spare holds blocks allocated in this transaction that nothing refers to
	// and that Alloc refused to take back. The next change offers them again.
	spare []format.Blkno

	changes uint // counted in invariant builds only
}

// Item is one item of a tree. The creator of the Item owns Val's memory.
type Item struct {
	Key   format.Key
	Seq   uint64
	Flags uint8 // format.ItemFlagDeletion
	Val   []byte
}

// Deletion reports whether the item says that its key was deleted.
func (it *Item) Deletion() bool { return it.Flags&format.ItemFlagDeletion != 0 }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"
	"math/rand/v2"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/txn"
)

// inodeSteps describes the deletions of leaked inodes.
func inodeSteps(list []format.Ino) (steps []string) {
	for _, ino := range list[:min(len(list), maxLines)] {
		steps = append(steps, fmt.Sprintf("delete inode %d, which has no name and no contents", ino))
	}
	if more := len(list) - len(steps); more > 0 {
		steps = append(steps,
			fmt.Sprintf("delete %d further inodes without name and contents, which --json lists", more))
	}
	return steps
}

// A commit deletes at most deletions inodes, for which it allocates at most deletionBlocks.
const deletions, deletionBlocks = 20000, 120

// deleteInodes deletes leaked inodes as a mount would: with deletion items in a log tree, which
// hide the inode item from readers in any tree, also from a running log merge. The tree is final
// at once, like that of a mount that has ended, and the next merge removes it.
func (w *work) deleteInodes(t *btree.Tx, s *format.Super) error {
	if len(w.inodes) == 0 || alloc.NeedRoom(t.Alloc, deletionBlocks+2*int(s.LogsRoot.Height)) != nil {
		return nil // wait for the next commit
	}
	some := w.inodes[:min(len(w.inodes), deletions)]
	seq := w.nextSeq()
	lt := format.LogTrees{
		Rid: newRid(), Nr: 1, Flags: format.LogTreesFinalized,
		GetTransSeq: seq, CommitTransSeq: seq, MaxItemSeq: seq, FinalizeSeq: w.nextSeq(),
	}
	n := 0
	if _, err := t.PutItems(&lt.ItemRoot, func() (*btree.Item, bool) {
		if n == len(some) {
			return nil, false
		}
		n++
		return &btree.Item{Key: format.KeyInode(some[n-1]), Seq: seq, Flags: format.ItemFlagDeletion}, true
	}); err != nil {
		return err
	}
	if err := bloomOf(t, &lt, some); err != nil {
		return err
	}
	key := format.KeyLogTrees(lt.Rid, lt.Nr)
	if err := t.Insert(&s.LogsRoot, &key, format.Bytes(&lt)); err != nil {
		return err
	}
	w.inodes = w.inodes[len(some):]
	return nil
}

// newRid returns an id that no mount has had.
func newRid() format.Rid { return format.Rid(1 + rand.Uint64N(1<<64-2)) }

// bloomOf writes the bloom block of a log tree that has items of inodes.
func bloomOf(t *btree.Tx, lt *format.LogTrees, inodes []format.Ino) error {
	blkno, err := t.Alloc.AllocBlock()
	if err != nil {
		return err
	}
	var l format.BloomBlock
	for _, ino := range inodes {
		lock := format.Key{Zone: format.ZoneFS, First: uint64(ino) &^ (format.LockGroup - 1)}
		for _, nr := range format.BloomBitNrs(&lock) {
			if bit := uint8(1) << (nr % 8); l.Bits[nr/8]&bit == 0 {
				l.Bits[nr/8] |= bit
				l.TotalSet++
			}
		}
	}
	b := t.Writer.New(blkno, txn.BloomKind)
	defer b.Release()
	head := format.Size[format.BlockHeader]()
	copy(b.Bytes()[head:], format.Bytes(&l)[head:])
	lt.BloomRef = b.Ref()
	return nil
}

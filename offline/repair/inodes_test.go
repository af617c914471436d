// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package repair_test

import (
	"errors"
	"strings"
	"testing"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
)

// leakedItem is an inode that stays behind when two mounts of the original create the same name
// at once.
func leakedItem(ino format.Ino) (key format.Key, val []byte) {
	in := format.Inode{MetaSeq: 1, DataSeq: 1, NextReaddirPos: 2, Version: 1, Nlink: 1, Mode: 0o040755}
	return format.KeyInode(ino), format.Bytes(&in)
}

// leakInode puts such an item into fs_root.
func leakInode(t testing.TB, meta block.Device) {
	commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
		key, val := leakedItem(1500)
		s.NextIno = 200000
		return tx.Insert(&s.FSRoot, &key, val)
	})
}

// TestLeakedInodes deletes more inodes than one commit can. The log trees with the deletions look
// like those of mounts that have ended.
func TestLeakedInodes(t *testing.T) {
	const many = 30000
	meta, data := newVolume(t)
	leakInode(t, meta)
	for from := format.Ino(3000); from < 3000+many; from += 5000 {
		commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
			for ino := from; ino < from+5000; ino++ {
				key, val := leakedItem(ino)
				if err := tx.Insert(&s.FSRoot, &key, val); err != nil {
					return err
				}
			}
			return nil
		})
	}
	r := checked(t, meta, data)
	if len(r.Plan.Inodes) != many+1 || r.ExitCode() != check.ExitWarnings { // the log tree without a mount
		t.Fatalf("%d inodes to delete, %+v", len(r.Plan.Inodes), r.Counts)
	}
	steps := repair.Steps(&r.Plan)
	if last := steps[len(steps)-1]; len(steps) > 101 || !strings.HasPrefix(last, "delete 29901 further inodes") {
		t.Errorf("%d steps, the last: %s", len(steps), last)
	}
	must(t, repair.Apply(t.Context(), meta, &r.Plan, mkfs.ByVolume))
	if r := checked(t, meta, data); !whole(r) || r.Counts.Oddities != 0 || r.LogTrees != 3 || r.Inodes != 1 {
		t.Errorf("after the repair: %+v %v", r, r.Findings)
	}
	s := superOf(t, meta)
	from, to := format.KeyLogTrees(0, 0), format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	must(t, btree.Walk(block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid}), &s.LogsRoot, &from, &to,
		func(it *btree.Item) error {
			lt, ok := format.Load[format.LogTrees](it.Val)
			if !ok || lt.Rid != logRid &&
				(lt.Flags != format.LogTreesFinalized || lt.FinalizeSeq <= lt.MaxItemSeq || lt.BloomRef.IsNull()) {
				return errors.New("a log tree that is not final")
			}
			return nil
		}))
}

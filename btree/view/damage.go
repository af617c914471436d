// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"fmt"

	"scoutfs/btree"
	"scoutfs/format"
)

// This file describes metadata blocks that a mount or its server cannot read, for logs and
// for health. See doc/reference/protocol.md#merges-beside-damage.

// Rids of the log trees in which the server keeps what a merge has to leave out. They belong to no
// mount.
const (
	WaitingRid format.Rid = 0xda3a6ed000000001 // items that wait for a damaged block
	LostRid    format.Rid = 0xda3a6ed000000002 // a damaged block of a log tree
)

// IsSetAside reports whether a rid is one of these.
func IsSetAside(rid format.Rid) bool { return rid == WaitingRid || rid == LostRid }

// DamagedBlock is a block of items that cannot be read. Its JSON is part of vitals.json, so its
// field names must not change.
type DamagedBlock struct {
	Blkno format.Blkno `json:"block"`
	Log   bool         `json:"in_log_tree"` // otherwise it is in fs_root
	Level int          `json:"level"`       // 0: a leaf
	// Items of the inodes from First to Last may be in it or below it. Both are 0 if it has
	// only indexes and totals.
	First format.Ino `json:"first_inode"`
	Last  format.Ino `json:"last_inode"`
}

// maxIno stands for all inodes from Block.First on.
const maxIno = ^format.Ino(0)

// DescribeDamage describes what a walk has found.
func DescribeDamage(l *btree.Lost, inLog bool) DamagedBlock {
	b := DamagedBlock{Blkno: l.Ref.Blkno, Log: inLog, Level: l.Level}
	if l.Start.Zone > format.ZoneFS || l.End.Zone < format.ZoneFS {
		return b
	}
	b.First, b.Last = 1, maxIno
	if l.Start.Zone == format.ZoneFS {
		b.First = max(format.Ino(l.Start.First), 1)
	}
	if l.End.Zone == format.ZoneFS {
		b.Last = format.Ino(l.End.First)
	}
	return b
}

// String names the block and what it holds.
func (b DamagedBlock) String() string {
	kind, tree := "a leaf", "the main tree"
	if b.Level > 0 {
		kind = "a parent"
	}
	if b.Log {
		tree = "a log tree"
	}
	holds := fmt.Sprintf("inodes %d to %d", b.First, b.Last)
	switch b.Last {
	case 0:
		holds = "indexes and totals"
	case maxIno:
		holds = fmt.Sprintf("inodes from %d on", b.First)
	}
	return fmt.Sprintf("metadata block %d (%s of %s, for %s)", b.Blkno, kind, tree, holds)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"strconv"

	"scoutfs/format"
)

// A counted inode with offline data has a second xattr for these bytes. A release moves bytes from
// one xattr to the other in one transaction, so the sum of their totals stays the same.
// See doc/reference/semantics.md#project-limits.

// maxOfflineBlocks is how many offline blocks of a file count. A sparse file of nearly 2^63 bytes
// is all offline after a restore, and two of these would wrap the total.
const maxOfflineBlocks = 1 << (50 - format.SmallShift)

func offlineBytes(in *format.Inode) int64 {
	return int64(min(in.OfflineBlocks, maxOfflineBlocks)) << format.SmallShift
}

// setOffline makes s count with so many offline bytes for its project. The caller stores the inode.
func (p *projectOp) setOffline(s *inodeEdit, bytes int64) (changed bool, _ error) {
	name := format.ProjectOfflineXattr(s.in.Proj)
	old, _, err := p.bytesIn(s, name)
	if old == bytes || err != nil {
		return false, err
	}
	if bytes == 0 {
		return true, p.storeUsage(s, name, nil)
	}
	return true, p.storeUsage(s, name, strconv.AppendInt(nil, bytes, 10))
}

// reserveBlocks is [projectOp.reserve] for new blocks, which need room under both limits of bytes.
func (p *projectOp) reserveBlocks(project uint64, most int64) (int64, error) {
	online := accountKey{project, projectBytes}
	most, err := p.reserve(online, format.SmallSize, most)
	if err != nil {
		return 0, err
	}
	bytes, err := p.reserve(accountKey{project, projectTotal}, format.SmallSize, most)
	p.unreserve(online, most-bytes)
	return bytes, err
}

// reserveInode sets aside room in a project for s, whose data blocks have so many bytes.
func (p *projectOp) reserveInode(project uint64, s *inodeEdit, bytes int64) error {
	if err := p.reserveAll(project, bytes, 1); err != nil {
		return err
	}
	offline := offlineBytes(&s.in)
	_, err := p.reserve(accountKey{project, projectTotal}, offline, offline)
	return err
}

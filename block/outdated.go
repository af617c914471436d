// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"

	"scoutfs/format"
)

// Lead returns by how many writes a copy is at least ahead of the super block s. A power cut during
// a write explains a lead of 1, and no more. See doc/reference/format.md#outdated-super-blocks.
func Lead(c, s *format.Super) uint64 {
	// Commands for unmounted volumes change these fields, and count the writes from 1 again.
	reconfigured := c.FmtVers != s.FmtVers || c.Quorum.Version != s.Quorum.Version
	switch {
	case c.Hdr.Fsid != s.Hdr.Fsid, c.UUID != s.UUID:
		return 0
	case c.Seq < s.Seq, c.FmtVers < s.FmtVers, c.Quorum.Version < s.Quorum.Version:
		return 0
	case c.FmtVers == s.FmtVers && c.Quorum.Version == s.Quorum.Version+1 && c.Hdr.Seq == s.Hdr.Seq+1:
		return 1 // a server has changed a slot, in a commit like any other
	case reconfigured && c.Seq > s.Seq:
		return 2
	case reconfigured:
		return 1
	case s.Hdr.Seq == 1 && c.Seq == s.Seq: // such a command may have changed nothing else
		return 0
	}
	return max(c.Hdr.Seq, s.Hdr.Seq) - s.Hdr.Seq
}

// Lead is [Lead] for the newest spare of the volume, which it also returns. That may be nil.
func (s *Supers) Lead(current *format.Super) (*Spare, uint64) {
	for i := range s.Copies {
		if c := &s.Copies[i]; c.Super.Hdr.Fsid == current.Hdr.Fsid {
			return c, Lead(&c.Super, current)
		}
	}
	return nil, 0
}

// Outdated returns the error for a valid super block that a copy proves to be old.
func Outdated(device string, old, newer *format.Super) *format.CorruptError {
	return &format.CorruptError{Device: device, Blkno: format.SuperBlkno, Reason: fmt.Sprintf(
		"super: it is older than its spare (write %d with seq %d, against write %d with seq %d), so the volume would "+
			"go back in time: run scoutfs check --repair", old.Hdr.Seq, old.Seq, newer.Hdr.Seq, newer.Seq)}
}

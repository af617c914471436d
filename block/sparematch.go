// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"bytes"
	"encoding/binary"

	"scoutfs/format"
)

var order = binary.LittleEndian

// sector is the unit that a device writes as a whole. The first sector of a super block has the
// header, the counters and most quorum slots. The second has all roots, and the others never
// change.
const sector = 512

// Matching returns the newest copy with which a damaged super block shares its header or its roots.
// No program has then finished a later write, since each changes both. It returns nil if there is
// none.
func (s *Supers) Matching() *format.Super {
	raw, _ := format.Load[format.Super](s.Primary)
	for i := range s.Copies {
		c := &s.Copies[i].Super
		// Commands for unmounted volumes change these fields and no root.
		settings := raw.FmtVers == c.FmtVers && raw.Quorum == c.Quorum
		if raw.Hdr == c.Hdr || settings && sameSector(s.Primary, SuperBytes(c), 1) {
			return c
		}
	}
	return nil
}

func sameSector(a, b []byte, n int) bool {
	return bytes.Equal(a[n*sector:][:sector], b[n*sector:][:sector])
}

// Torn is [Supers.Matching] for a super block that consists of sectors of two commits. It returns
// nil for other damage, which no power cut explains.
func (s *Supers) Torn() *format.Super {
	c := s.Matching()
	if c == nil {
		return nil
	}
	raw, _ := format.Load[format.Super](s.Primary)
	want := SuperBytes(c)
	if !bytes.Equal(s.Primary[2*sector:], want[2*sector:]) || raw.VerifyRoots("") != nil {
		return nil
	}
	otherHeader := raw.Hdr.CRC != c.Hdr.CRC && raw.Hdr.Seq != c.Hdr.Seq && raw.Hdr.Magic == c.Hdr.Magic &&
		raw.Hdr.Fsid == c.Hdr.Fsid && raw.UUID == c.UUID
	otherLists := raw.ServerMetaAvail != c.ServerMetaAvail && raw.ServerMetaFreed != c.ServerMetaFreed
	if otherHeader && sameSector(s.Primary, want, 1) || otherLists && sameSector(s.Primary, want, 0) {
		return c
	}
	return nil
}

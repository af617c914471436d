// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package farspare

import (
	"slices"

	"scoutfs/block"
	"scoutfs/format"
)

// Newer returns the newest spare of either device that proves the valid super block s to be
// outdated, or nil. A leader may commit meanwhile. A spare that cannot be read proves nothing.
// See doc/reference/format.md#outdated-super-blocks.
func Newer(meta, data block.Device, s *format.Super) *format.Super {
	var newer *format.Super
	buf := block.AlignedBuf(block.SupersReadSize)
	defer block.FreeBuf(buf)
	if state, err := block.ReadSpares(meta, buf); err == nil {
		if near, lead := state.Lead(s); lead > 1 {
			newer = &near.Super
		}
	}
	far, _ := Read(data, s.Hdr.Fsid)
	// Without its roots the whole metadata device is an older copy, which the stamps judge.
	if far != nil && far.outdates(s) && (newer == nil || far.outdates(newer)) &&
		FindRoots(meta, &far.Super).AreWhole() {
		newer = &far.Super
	}
	if newer == nil {
		return nil
	}
	if now, err := block.ReadSuper(meta); err == nil && now.Hdr != s.Hdr {
		return nil
	}
	return newer
}

func (c *Copy) outdates(s *format.Super) bool {
	lead := block.Lead(&c.Super, s)
	return lead > 1 || lead == 1 && c.Finished
}

// Roots says what a device has in the blocks that a super block refers to.
type Roots struct {
	Found  []format.Blkno // the very block, with the random number of its reference
	Reused []format.Blkno // another block of the volume
	Lost   []format.Blkno // no block of the volume
}

// AreWhole reports whether the device has all roots.
func (r Roots) AreWhole() bool { return len(r.Reused)+len(r.Lost) == 0 }

// AreUsable reports whether the device has all roots, except those that an overwrite of its start
// explains. A salvage replaces these. An older copy of the device lacks other roots too.
func (r Roots) AreUsable() bool {
	return len(r.Found) > 0 && len(r.Reused) == 0 && (len(r.Lost) == 0 || slices.Max(r.Lost) < slices.Min(r.Found))
}

// FindRoots reads the headers of the blocks that a super block refers to.
func FindRoots(meta block.Device, s *format.Super) (r Roots) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for _, ref := range []format.BlockRef{
		s.FSRoot.Ref, s.LogsRoot.Ref, s.LogMerge.Ref, s.MountedClients.Ref, s.SrchRoot.Ref, s.DataAlloc.Root.Ref,
		s.MetaAlloc[0].Root.Ref, s.MetaAlloc[1].Root.Ref, s.ServerMetaAvail[0].Ref, s.ServerMetaAvail[1].Ref,
		s.ServerMetaFreed[0].Ref, s.ServerMetaFreed[1].Ref,
	} {
		if ref.IsNull() {
			continue
		}
		err := block.ReadAt(meta, buf, int64(ref.Blkno)<<format.LargeShift)
		h, _ := format.Load[format.BlockHeader](buf)
		switch {
		case err != nil, h.Fsid != s.Hdr.Fsid, h.Blkno != ref.Blkno:
			r.Lost = append(r.Lost, ref.Blkno)
		case h.Seq != ref.Seq:
			r.Reused = append(r.Reused, ref.Blkno)
		default:
			r.Found = append(r.Found, ref.Blkno)
		}
	}
	return r
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Without a current spare, only the damaged block knows the roots. Each reference has a random
// number that its block must repeat, so right roots prove themselves.

// usedPart is the damaged block with zeros where the format has them.
func (f *finder) usedPart() []byte {
	b := slices.Clone(f.state.Primary)
	clear(b[format.Size[format.Super]():])
	return b
}

// corrections returns the sound super blocks that have the right checksum and differ from the
// damaged one in at most four adjacent bytes. A CRC-32 has one such correction for each place.
func (f *finder) corrections() (list []*format.Super) {
	b := f.usedPart()
	diff := binary.LittleEndian.Uint32(b) ^ format.Checksum(b)
	if diff == 0 {
		if s := f.sound(b); s != nil {
			list = append(list, s)
		}
		return list
	}
	for at := len(b) - 1; at >= 4; at-- {
		for range 8 { // the register of the CRC, backwards
			diff = (diff^crc32.Castagnoli*(diff>>31))<<1 | diff>>31
		}
		if at+4 > format.Size[format.Super]() {
			continue
		}
		was := binary.LittleEndian.Uint32(b[at:])
		binary.LittleEndian.PutUint32(b[at:], was^diff)
		if s := f.sound(b); s != nil && !slices.ContainsFunc(list, func(o *format.Super) bool { return *o == *s }) {
			list = append(list, s)
		}
		binary.LittleEndian.PutUint32(b[at:], was)
	}
	format.SetChecksum(b) // the checksum itself may be the damage
	if s := f.sound(b); s != nil {
		list = slices.Insert(list, 0, s)
	}
	return list
}

// remains returns a super block with the roots of the damaged one, or nil if these are damaged too.
// Its counters may be wrong. The first guess changes the least.
func (f *finder) remains(guesses []*format.Super) *format.Super {
	if len(guesses) > 0 {
		return guesses[0]
	}
	if !f.dataWhole {
		return nil
	}
	s, _ := load(f.state.Primary)
	s.Hdr, s.ID, s.Flags = f.data.Hdr, 0, format.SuperFlagMeta
	isMarkLost := s.FmtVers != f.data.FmtVers || s.IsNewer()
	if isMarkLost { // a replay finds out whether dead mounts have records
		s.Marks = format.MarkIntents * uint32(min(s.MountedClients.Height, 1))
	}
	s.FmtVers, s.UUID = f.data.FmtVers, f.data.UUID
	b := f.usedPart()
	copy(b, format.Bytes(&s))
	format.SetChecksum(b)
	return f.sound(b)
}

// maxCounter is more than any volume counts to, and less than most garbage.
const maxCounter = 1 << 48

// sound decodes a block if a program can have written it as the super block of this volume.
func (f *finder) sound(b []byte) *format.Super {
	s, err := format.VerifySuper(b, "")
	if err != nil || !s.IsMeta() || s.ID != 0 || s.VerifyRoots("") != nil || !sameVolume(s, f.data) {
		return nil
	}
	if f.dataWhole && (s.Hdr.Fsid != f.data.Hdr.Fsid || s.UUID != f.data.UUID) {
		return nil
	}
	if max(s.Hdr.Seq, s.Seq, uint64(s.NextIno), s.InodeCount, s.Quorum.Version) >= maxCounter ||
		s.TotalMetaBlocks > uint64(f.dev.Size())>>format.LargeShift || s.TotalDataBlocks > f.dataBlocks ||
		!soundSlots(&s.Quorum) || !soundSpace(s) {
		return nil
	}
	unset := s.VolOpt.Values[s.VolOpt.SetBits:] // VerifyRoots allows only the first bit
	if slices.Max(unset) != 0 {
		return nil
	}
	padded, _ := binary.Append(nil, binary.LittleEndian, s) // writes zeros for padding
	if !bytes.HasPrefix(b, padded) || !f.rootsExist(s) {
		return nil
	}
	return s
}

func soundSlots(q *format.QuorumConfig) bool {
	return !slices.ContainsFunc(q.Slots[:], func(a format.Inet) bool {
		return a != format.InetOf(a.AddrPort())
	})
}

func soundSpace(s *format.Super) bool {
	flags, ok := s.DataAlloc.Flags, s.DataAlloc.TotalLen <= s.TotalDataBlocks
	for i := range s.MetaAlloc {
		avail, freed := &s.ServerMetaAvail[i], &s.ServerMetaFreed[i]
		flags |= s.MetaAlloc[i].Flags | avail.Flags | freed.Flags
		ok = ok && max(s.MetaAlloc[i].TotalLen, avail.TotalNr, freed.TotalNr) <= s.TotalMetaBlocks
	}
	return ok && flags&^format.AllocFlagLow == 0
}

// rootsExist reports whether the blocks that a super block refers to are the ones that it means.
// It demands the two trees that each volume has, so that zeros do not pass for an empty volume.
func (f *finder) rootsExist(s *format.Super) bool {
	for _, root := range []*format.BtreeRoot{
		&s.FSRoot, &s.LogsRoot, &s.LogMerge, &s.MountedClients, &s.SrchRoot, &s.DataAlloc.Root,
		&s.MetaAlloc[0].Root, &s.MetaAlloc[1].Root,
	} {
		if b := f.header(root.Ref.Blkno); root.Ref != (format.BlockRef{}) &&
			(b == nil || !isBlock(b, s, root.Ref, format.MagicBtree) || b.Level != root.Height-1) {
			return false
		}
	}
	for _, list := range append(s.ServerMetaAvail[:], s.ServerMetaFreed[:]...) {
		if b := f.header(list.Ref.Blkno); list.Ref != (format.BlockRef{}) &&
			(b == nil || !isBlock(b, s, list.Ref, format.MagicAllocList)) {
			return false
		}
	}
	return !s.FSRoot.Ref.IsNull()
}

func isBlock(b *format.BtreeBlock, s *format.Super, ref format.BlockRef, magic format.Magic) bool {
	return b.Hdr == format.BlockHeader{CRC: b.Hdr.CRC, Magic: magic, Fsid: s.Hdr.Fsid, Seq: ref.Seq, Blkno: ref.Blkno}
}

// header returns the start of a block, or nil if it cannot be read. The rest of the block may be
// damaged, which is for the check to find.
func (f *finder) header(blkno format.Blkno) *format.BtreeBlock {
	h, ok := f.headers[blkno]
	if ok {
		return h
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if block.ReadAt(f.dev, buf, int64(blkno)<<format.LargeShift) == nil {
		b, _ := format.Load[format.BtreeBlock](buf)
		h = &b
	}
	f.headers[blkno] = h
	return h
}

// margin is added to the greatest numbers that the trees have: more may have been given out, to
// items that are deleted by now or were never committed.
const margin = 1 << 20

// raiseCounters makes sure that no sequence number and no inode number is given out twice. It reads
// all items.
func (f *finder) raiseCounters(s *format.Super) error {
	c := block.NewCache(f.dev, block.CacheOptions{Fsid: s.Hdr.Fsid, Budget: 16 << 20})
	walk := func(root *format.BtreeRoot, fn func(*btree.Item)) error {
		return btree.WalkAround(c, root, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
			fn(it)
			return f.ctx.Err()
		}, func(btree.Lost) error { return nil })
	}
	trees := []format.BtreeRoot{s.FSRoot}
	err := walk(&s.LogsRoot, func(it *btree.Item) {
		lt, _ := format.Load[format.LogTrees](it.Val)
		s.Seq, trees = max(s.Seq, lt.GetTransSeq, lt.FinalizeSeq, lt.MaxItemSeq), append(trees, lt.ItemRoot)
	})
	for i := 0; i < len(trees) && err == nil; i++ {
		err = walk(&trees[i], func(it *btree.Item) {
			s.Seq = max(s.Seq, it.Seq)
			if it.Key.Zone == format.ZoneFS {
				s.NextIno = max(s.NextIno, format.Ino(it.Key.First))
			}
		})
	}
	if err != nil {
		return fmt.Errorf("repair: look for the greatest numbers in use: %w", err)
	}
	s.Seq += margin
	s.NextIno = (s.NextIno + margin) &^ (format.LockGroup - 1)
	return nil
}

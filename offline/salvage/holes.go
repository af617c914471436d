// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"encoding/binary"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// hole is a range of keys of which one tree has lost its items. An item in the range may be
// missing. In a hole of a log tree an item may also be stale: the tree had a newer version or a
// deletion, and an older tree shows through.
type hole struct {
	span
	tree    *tree
	isGuess bool // the tree has items here that may be stale themselves
	isShown bool // the damaged leaf still shows all its keys

	// changed has the inodes that the log tree may have had items of, and whether their data may
	// have changed in it. It is nil if that is not known.
	changed map[format.Ino]bool
	bloom   *format.BloomBlock // the bloom block of the log tree; may be nil
}

// losses are what is known of the lost items.
type losses struct {
	lost       spans // all holes
	missing    spans // the holes of fs_root
	stale      spans // the holes in which items may be stale
	staleHoles []*hole
	remains    remains
}

// findHoles turns the lost leaves into holes, and decides where the inputs of a merge count. In a
// hole of fs_root they are all that is left, even of the keys that were merged.
func (s *survey) findHoles() error {
	s.remains = newRemains()
	for _, d := range s.damages {
		if d.tree == nil || d.tree.keys != itemKeys || s.patches[d.ref] != nil || d.action != "" && d.branch.level > 0 {
			continue
		}
		d.action = "replace its items from the rest of the volume and from the archive"
		items, isComplete, err := s.readRemains(d)
		if err != nil {
			return err
		}
		h := &hole{span: d.branch.span, tree: d.tree}
		s.remains.add(items)
		if isComplete {
			h.changed, h.isShown = changedBy(items), true
		}
		s.holes = append(s.holes, h)
	}
	var missing []span
	for _, h := range s.holes {
		if h.tree == s.main {
			missing = append(missing, h.span)
		}
	}
	s.missing = unite(missing)
	counts := unite(append(missing, s.unmergedOf...))
	for _, c := range counts {
		s.unmerged = append(s.unmerged, view.Span{Lo: c.lo, Hi: c.hi})
	}
	var lost, stale []span
	for _, h := range s.holes {
		parts := []span{h.span}
		if h.tree.isInput {
			parts = partsIn(h.span, counts)
		}
		lost = append(lost, parts...)
		if len(parts) > 0 && (h.tree != s.main || h.isGuess) {
			stale, s.staleHoles = append(stale, parts...), append(s.staleHoles, h)
		}
	}
	s.lost, s.stale = unite(lost), unite(stale)
	return s.narrowHoles()
}

func partsIn(s span, list []span) (parts []span) {
	for _, o := range list {
		if s.meets(o) {
			parts = append(parts, s.within(o))
		}
	}
	return parts
}

// narrowHoles finds the inodes that each hole of a log tree may concern. Each change of an inode
// puts an index item into the same tree.
func (s *survey) narrowHoles() error {
	index := zoneSpan(format.ZoneInodeIndex, format.ZoneInodeIndex)
	byTree := make(map[*tree][]*hole)
	lacksIndex := make(map[*tree]bool)
	for _, h := range s.holes {
		lacksIndex[h.tree] = lacksIndex[h.tree] || h.meets(index) || h.isGuess
	}
	for t := range lacksIndex {
		// The server moves a damaged block to a log tree that has nothing else.
		l := s.leavesOf(t, allKeys)
		n := l.next()
		if l.err != nil {
			return l.err
		}
		lacksIndex[t] = lacksIndex[t] || n == nil || len(n.items) == 0 || !index.has(&n.items[0].Key)
	}
	for _, h := range s.staleHoles {
		switch {
		case !lacksIndex[h.tree]:
			h.changed, byTree[h.tree] = make(map[format.Ino]bool), append(byTree[h.tree], h)
		case h.tree.log != nil:
			if b, err := s.block(h.tree.log.BloomRef, format.MagicBloom); err == nil {
				bloom, _ := format.Load[format.BloomBlock](b)
				h.bloom = &bloom
			}
		}
	}
	for t, holes := range byTree {
		err := s.eachOf(t, index, func(it *view.Item) {
			ino := format.Ino(it.Key.Third)
			for _, h := range holes {
				if h.meets(inodeSpan(ino)) {
					h.changed[ino] = h.changed[ino] || it.Key.Type == format.TypeDataSeq
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// changedBy returns the inodes that the items of a leaf belong to.
func changedBy(items []view.Item) map[format.Ino]bool {
	changed := make(map[format.Ino]bool)
	for _, it := range items {
		if it.Key.Zone == format.ZoneFS {
			changed[format.Ino(it.Key.First)] = true
		}
	}
	return changed
}

// mayBeStale reports whether a lost leaf of a log tree may have had some keys of an inode, and
// whether the inode's data may have changed in that tree. Items above seq are newer than all such
// leaves.
func (l *losses) mayBeStale(ino format.Ino, keys span) (items, data bool, seq uint64) {
	if !l.stale.meets(keys) {
		return false, false, 0
	}
	for _, h := range l.staleHoles {
		written, ok := h.changed[ino]
		if h.changed == nil {
			ok = h.hasGroupOf(ino)
			written = ok
		}
		if ok && h.meets(keys) {
			items, data, seq = true, data || written, max(seq, h.tree.maxSeq)
		}
	}
	return items, data, seq
}

// mayHideFiles reports whether a file may have lost its index items together with all others.
func (l *losses) mayHideFiles() bool {
	return l.lost.meets(indexSpan(format.TypeMetaSeq, 0)) && l.lost.meets(zoneSpan(format.ZoneFS, format.ZoneFS))
}

func (h *hole) hasGroupOf(ino format.Ino) bool {
	lock := format.Key{Zone: format.ZoneFS, First: uint64(ino) &^ (format.LockGroup - 1)}
	for _, nr := range format.BloomBitNrs(&lock) {
		if h.bloom != nil && h.bloom.Bits[nr/8]>>(nr%8)&1 == 0 {
			return false
		}
	}
	return true
}

// readRemains returns the items that a damaged leaf seems to have. Any byte of them may be wrong.
// isComplete says that its hash table has exactly their keys, so that none is missing or changed.
func (s *survey) readRemains(d *damage) (items []view.Item, isComplete bool, _ error) {
	if !s.isInside(d.ref.Blkno) {
		return nil, false, nil
	}
	b := make([]byte, 0, format.LargeSize)
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for off := int64(d.ref.Blkno) << format.LargeShift; len(b) < cap(b); off += format.SmallSize {
		if block.ReadAt(s.dev, buf, off) != nil { // a bad sector costs only its own bytes
			clear(buf)
		}
		b = append(b, buf...)
	}
	h, _ := format.Load[format.BtreeBlock](b)
	if h.Hdr.Seq != d.ref.Seq || d.branch.level > 0 { // it may be another block
		return nil, false, s.ctx.Err()
	}
	table, hashed := b[format.BtreeHashOff:], 0
	for i := range min(int(h.NrItems), format.MaxLeafItems) {
		off := format.BtreeHdrSize + i*format.BtreeItemSize
		it, _ := format.Load[format.BtreeItem](b[off:])
		fits := it.ValLen <= format.MaxValue && int(it.ValOff)+int(it.ValLen) <= format.BtreeLeafEnd
		isInode := it.Key.Zone == format.ZoneFS && it.Key.Type == format.TypeInode
		switch {
		case it.Flags != 0:
			fits = fits && it.Flags == format.ItemFlagDeletion && it.ValLen == 0
		case isInode:
			fits = fits && (it.ValLen == format.InodeSizeV1 || it.ValLen == format.InodeSizeV2)
		}
		if !fits || !d.branch.has(&it.Key) || !itemKeys.has(&it.Key) {
			continue
		}
		items = append(items, itemOf(b, &it))
		if isHashed(table, &it.Key, off) {
			hashed++
		}
	}
	return items, hashed == int(h.NrItems) && hashed == usedBuckets(table), nil
}

// isHashed reports whether a search for a key in the hash table of a leaf leads to an offset.
func isHashed(table []byte, k *format.Key, off int) bool {
	for i, home := 0, int(k.Hash32()%format.BtreeHashNr); i < format.BtreeHashNr; i++ {
		switch int(binary.LittleEndian.Uint16(table[(home+i)%format.BtreeHashNr*2:])) {
		case 0:
			return false
		case off:
			return true
		}
	}
	return false
}

func usedBuckets(table []byte) (n int) {
	for i := range format.BtreeHashNr {
		if binary.LittleEndian.Uint16(table[2*i:]) != 0 {
			n++
		}
	}
	return n
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"scoutfs/block"
	"scoutfs/format"
)

// owner is a structure that owns blocks: an index of ownerMap.names.
type owner uint16

const (
	noOwner      owner = 0
	unnamedOwner owner = 1 // stands for all further owners when the names are used up
	chunkShift         = 12
	chunkSize          = 1 << chunkShift
)

// span is a run of free metadata blocks.
type span struct {
	start, n uint64
	by       owner
}

// ownerMap records the owner of each metadata block: in chunks, allocated on demand, for single
// blocks, which are used or in lists; and as extents for free extents.
type ownerMap struct {
	names  []string
	byName map[string]owner
	chunks map[uint64]*[chunkSize]owner
	spans  []span
	soft   map[format.Blkno]struct{} // may be left behind by a merge, if they have no owner
	free   uint64                    // blocks in spans and lists
}

// id returns the owner with a name.
func (m *ownerMap) id(name string) owner {
	if m.byName == nil {
		m.byName = map[string]owner{}
		m.chunks = map[uint64]*[chunkSize]owner{}
		m.soft = map[format.Blkno]struct{}{}
		m.names = []string{"nothing", "another structure"}
	}
	if o, ok := m.byName[name]; ok {
		return o
	}
	if len(m.names) > 65535 {
		return unnamedOwner
	}
	o := owner(len(m.names))
	m.names = append(m.names, name)
	m.byName[name] = o
	return o
}

// at returns the owner of a single block.
func (m *ownerMap) at(b uint64) owner {
	if ch := m.chunks[b>>chunkShift]; ch != nil {
		return ch[b%chunkSize]
	}
	return noOwner
}

func (m *ownerMap) set(b uint64, o owner) {
	ch := m.chunks[b>>chunkShift]
	if ch == nil {
		ch = new([chunkSize]owner)
		m.chunks[b>>chunkShift] = ch
	}
	ch[b%chunkSize] = o
}

// ownerID returns the owner with a name.
func (c *checker) ownerID(name string) owner {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owners.id(name)
}

// claim makes o the owner of a used block. It reports whether the block had no owner. If it had
// one, claim records a finding, and the caller must not read the block again. Blocks outside of
// the device are left to rule 7.
func (c *checker) claim(b format.Blkno, o owner) bool {
	if b < format.FirstMetaBlkno || uint64(b) >= c.total {
		return true
	}
	c.mu.Lock()
	prev := c.owners.at(uint64(b))
	if prev == noOwner {
		c.owners.set(uint64(b), o)
	}
	names := [2]string{c.owners.names[o], c.owners.names[prev]}
	c.mu.Unlock()
	if prev != noOwner {
		c.err(ownerRule(names[0], names[1]), place{structure: names[0], block: b},
			"used here, but it belongs to %s", names[1])
	}
	return prev == noOwner
}

// ownerRule is the rule that two owners of one block break: 18 and 19 concern owners of a merge.
func ownerRule(names ...string) int {
	for _, n := range names {
		switch {
		case strings.HasPrefix(n, completionName):
			return 18
		case strings.HasPrefix(n, freeingName):
			return 19
		}
	}
	return 17
}

// badEntry is an entry of a list block that could not be claimed.
type badEntry struct {
	index, block uint64
	owner        owner // noOwner if the block is outside of the device
}

// claimFree makes o the owner of the free blocks in n entries of a list block, from start on. It
// returns the entries whose blocks have an owner already or do not exist.
func (c *checker) claimFree(entries []byte, start, n uint64, o owner) (bad []badEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := start; i < start+n; i++ {
		b := binary.LittleEndian.Uint64(entries[8*i:])
		if b < uint64(format.FirstMetaBlkno) || b >= c.total {
			bad = append(bad, badEntry{i, b, noOwner})
		} else if prev := c.owners.at(b); prev != noOwner {
			bad = append(bad, badEntry{i, b, prev})
		} else {
			c.owners.set(b, o)
			c.owners.free++
		}
	}
	return bad
}

// claimSpan makes o the owner of a free extent, which lies inside the device.
func (c *checker) claimSpan(start, n uint64, o owner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owners.spans = append(c.owners.spans, span{start: start, n: n, by: o})
	c.owners.free += n
}

// claimSoft marks a block of a dead log tree that may have been left behind. It reports whether
// it was unmarked before.
func (c *checker) claimSoft(b format.Blkno) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, known := c.owners.soft[b]
	c.owners.soft[b] = struct{}{}
	return !known
}

// checkMetaOwners finds blocks with several owners or without one. Rule 17.
func (c *checker) checkMetaOwners() {
	m := &c.owners
	m.id("")
	slices.SortFunc(m.spans, func(a, b span) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.n, b.n))
	})
	gaps := &gapFinder{c: c}
	next, last := uint64(format.FirstMetaBlkno), noOwner // all blocks below next are done
	for _, s := range m.spans {
		if s.start < next && s.by != last {
			c.err(ownerRule(m.names[s.by], m.names[last]),
				place{structure: m.names[s.by], block: format.Blkno(s.start)},
				"free extent of %d blocks overlaps one of %s", s.n, m.names[last])
		}
		c.singles(next, s.start, gaps, noOwner)
		c.singles(max(next, s.start), s.start+s.n, nil, s.by)
		if s.start+s.n > next {
			next, last = s.start+s.n, s.by
		}
	}
	c.singles(next, c.total, gaps, noOwner)
	gaps.flush()
	c.report.MetaBlocks = c.total
	c.report.MetaFree = min(m.free, c.total)
	c.report.MetaUsed = c.total - c.report.MetaFree
}

// singles checks the single blocks from start to before end. With gaps false they lie in a free
// extent of by, which must not contain any.
func (c *checker) singles(start, end uint64, gaps *gapFinder, by owner) {
	m := &c.owners
	for b := start; b < end; {
		ch := m.chunks[b>>chunkShift]
		stop := min(end, (b>>chunkShift+1)<<chunkShift)
		if ch == nil {
			if gaps != nil {
				gaps.add(b, stop-b)
			}
			b = stop
			continue
		}
		for ; b < stop; b++ {
			switch o := ch[b%chunkSize]; {
			case o == noOwner && gaps != nil:
				gaps.add(b, 1)
			case o != noOwner && gaps == nil:
				c.err(ownerRule(m.names[by], m.names[o]), place{structure: m.names[by], block: format.Blkno(b)},
					"in a free extent, but it belongs to %s", m.names[o])
			}
		}
	}
}

// gapFinder joins blocks without owner to runs.
type gapFinder struct {
	c        *checker
	start, n uint64
	kind     gapKind // the kind of the current run of blocks
	looked   int     // blocks that were read to classify them
}

// gapKind is the reason why blocks have no owner.
type gapKind uint8

const (
	gapLeak   gapKind = iota
	gapParent         // left behind by a merge
	gapSoft           // left behind by a log tree that is being freed, which may still free them
)

// maxLooked limits how many blocks without owner are read to classify them.
const maxLooked = 4096

func (g *gapFinder) add(b, n uint64) {
	if g.c.lost.Load() {
		g.c.doubt()
		return
	}
	for n > 0 && (g.looked < maxLooked || len(g.c.owners.soft) > 0) {
		g.run(b, 1, g.look(format.Blkno(b)))
		b, n = b+1, n-1
	}
	if n > 0 {
		g.run(b, n, gapLeak)
	}
}

// look classifies a block without owner.
func (g *gapFinder) look(b format.Blkno) gapKind {
	if _, ok := g.c.owners.soft[b]; ok {
		return gapSoft
	}
	if g.looked++; g.looked <= maxLooked && g.c.leftBehind(b) {
		return gapParent
	}
	return gapLeak
}

func (g *gapFinder) run(b, n uint64, kind gapKind) {
	if g.n > 0 && g.start+g.n == b && g.kind == kind {
		g.n += n
		return
	}
	g.flush()
	g.start, g.n, g.kind = b, n, kind
}

func (g *gapFinder) flush() {
	if g.n == 0 {
		return
	}
	p, plan := place{structure: "metadata blocks", block: format.Blkno(g.start)}, &g.c.report.Plan
	if g.kind == gapLeak {
		g.c.add(Leak, 17, p, "%d blocks without owner", g.n)
	} else {
		g.c.odd(17, p, "%d blocks without owner: level 1 parents that a merge of the original left behind", g.n)
	}
	if g.kind != gapSoft {
		plan.Meta = append(plan.Meta, Extent{format.Blkno(g.start), g.n})
	} else if len(plan.Kept) == 0 {
		plan.Kept = append(plan.Kept,
			"parents of a log tree that is being freed stay until the volume was mounted long enough to end that")
	}
	g.n = 0
}

// leftBehind reports whether a block without owner is a level 1 parent of a tree: merges of the
// original never free those. See doc/reference/format.md#log-merges.
func (c *checker) leftBehind(b format.Blkno) bool {
	buf := block.AlignedBuf(format.LargeSize)
	defer block.FreeBuf(buf)
	if c.ctx.Err() != nil || block.ReadAt(c.meta, buf, int64(b)<<format.LargeShift) != nil {
		return false
	}
	h, _ := format.Load[format.BtreeBlock](buf)
	return h.Level == 1 && c.verifyHeader(buf, format.BlockRef{Blkno: b, Seq: h.Hdr.Seq}, format.MagicBtree) == nil
}

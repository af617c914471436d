// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump

import (
	"fmt"
	"math/bits"

	"scoutfs/format"
)

// rest prints the structures that the original's print leaves out: the lists and trees of a log
// merge, those of srch compactions, and bloom blocks.
func (p *printer) rest() {
	for i := range p.trees {
		lt := &p.trees[i]
		p.of = logTreesName(lt)
		p.bloom(lt.BloomRef)
	}
	for i := range p.compacts {
		c := &p.compacts[i]
		p.of = fmt.Sprintf("srch_compact %d", c.ID)
		p.lists("", &c.MetaAvail, &c.MetaFreed)
		if !p.skip {
			p.srchFile("out", &c.Out)
		}
	}
	for _, m := range p.merges {
		p.of = m.of
		if m.avail != nil {
			p.lists("", m.avail, m.freed)
		}
		// The tree of a completion is already a part of fs_root while only its lists are left.
		if !p.skip && m.root != nil && m.root.Ref != p.super.FSRoot.Ref {
			p.tree("root", *m.root, p.fsItem)
		}
	}
	p.of = ""
}

// mergePart has the structures that an item of log_merge refers to.
type mergePart struct {
	of           string
	avail, freed *format.AllocList // nil if there are none
	root         *format.BtreeRoot // nil if it belongs to another structure
}

func (p *printer) lists(prefix string, avail, freed *format.AllocList) {
	p.list(prefix, "meta_avail", avail.Ref)
	p.list(prefix, "meta_freed", freed.Ref)
}

func logTreesName(lt *format.LogTrees) string {
	return fmt.Sprintf("log_trees %016x.%d", uint64(lt.Rid), lt.Nr)
}

// bloom prints how many bits of a bloom block are set.
func (p *printer) bloom(ref format.BlockRef) {
	if ref.IsNull() || !p.read("bloom", ref.Blkno, p.buf) {
		return
	}
	p.name = "bloom"
	p.f("bloom blkno %d\n", ref.Blkno)
	h, _ := format.Load[format.BlockHeader](p.buf)
	p.header(&h)
	if !p.check(p.buf, format.MagicBloom, ref) {
		return
	}
	b, _ := format.Load[format.BloomBlock](p.buf)
	set := 0
	for _, x := range b.Bits {
		set += bits.OnesCount8(x)
	}
	p.f("  total_set %d\n", b.TotalSet)
	p.put("bloom", ref.Blkno, &bloomValue{h, b.TotalSet})
	if uint64(set) != b.TotalSet {
		p.bad(ref.Blkno, "total_set is %d, %d bits are set", b.TotalSet, set)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"scoutfs/format"
)

// Extent is a run of blocks.
type Extent struct {
	Start  format.Blkno `json:"start"`
	Blocks uint64       `json:"blocks"`
}

// Counter is a wrong number in the super or in a log trees item, while the structure that it
// counts is undamaged.
type Counter struct {
	Structure string `json:"structure"` // the same name as in findings
	Field     string `json:"field"`
	Was       uint64 `json:"was"`
	Is        uint64 `json:"is"` // the correct value
}

// Bloom is the bloom block of a log tree. With all bits set it is valid for any items.
type Bloom struct {
	Structure string       `json:"structure"` // the same name as in findings
	Block     format.Blkno `json:"block"`
	Seq       uint64       `json:"-"` // the seq in the reference to the block
}

// Plan lists the repairs for which the rest of the volume leaves a single possibility. Package
// repair executes it.
type Plan struct {
	Counters []Counter `json:"counters"`
	Meta     []Extent  `json:"meta"`         // 64 KiB blocks that nothing owns, ascending
	Data     []Extent  `json:"data"`         // 4 KiB blocks that nothing owns, ascending
	Slots    []int     `json:"quorum_slots"` // the slots with a damaged block
	Blooms   []Bloom   `json:"bloom_blocks"` // the damaged blocks; the repair sets all their bits
	// Rebuild names damaged structures that can be made from undamaged ones: the volume's lists
	// and trees of free blocks, and srch_root with its files. The repair empties them. Afterwards
	// the free space has no owner and the srch entries are missing, and the next plan restores
	// both.
	Rebuild []string `json:"rebuild"`
	Kept    []string `json:"kept"` // the reasons why space without owner, or a leaked inode, is not repaired

	SrchEntries int `json:"srch_entries"` // length of Srch
	// to be added: missing entries, and entries of xattrs that do not exist, which cancel the
	// present ones
	Srch []format.SrchEntry `json:"-"`

	// Inodes are leaked inodes, ascending: inode items without references.
	Inodes []format.Ino `json:"leaked_inodes"`

	Super    format.Super      `json:"-"` // the super block with corrected counters
	LogTrees []format.LogTrees `json:"-"` // the complete values of the log trees with changed counters
}

// Empty reports whether the plan has no repairs.
func (p *Plan) Empty() bool {
	return len(p.Counters)+len(p.Meta)+len(p.Data)+len(p.Slots)+len(p.Blooms)+len(p.Rebuild)+len(p.Srch)+
		len(p.Inodes) == 0
}

// length is the real length of a list or tree of free extents.
type length struct {
	total uint64 // blocks
	first uint32 // entries of the first list block
}

// setCounter corrects one field and records the change.
func setCounter[T uint32 | uint64](p *Plan, structure, field string, at *T, is T) {
	if *at != is {
		p.Counters = append(p.Counters, Counter{structure, field, uint64(*at), uint64(is)})
		*at = is
	}
}

func (p *Plan) extents(c *checker, name string, r *format.AllocRoot) {
	if l, ok := c.lengths[name]; ok {
		setCounter(p, name, "total_len", &r.TotalLen, l.total)
	}
}

func (p *Plan) list(c *checker, name string, h *format.AllocList) {
	if l, ok := c.lengths[name]; ok {
		setCounter(p, name, "total_nr", &h.TotalNr, l.total)
		setCounter(p, name, "first_nr", &h.FirstNr, l.first)
	}
}

// planCounters finds wrong counters of the super and of log trees.
func (c *checker) planCounters() {
	p := &c.report.Plan
	p.Super = *c.super
	s := &p.Super
	for i := range s.MetaAlloc {
		p.extents(c, fmt.Sprintf("meta_alloc[%d]", i), &s.MetaAlloc[i])
		p.list(c, fmt.Sprintf("server_meta_avail[%d]", i), &s.ServerMetaAvail[i])
		p.list(c, fmt.Sprintf("server_meta_freed[%d]", i), &s.ServerMetaFreed[i])
	}
	zone := &s.VolOpt.Values[format.VolOptDataAllocZoneBlocks]
	if s.VolOpt.SetBits == 1<<format.VolOptDataAllocZoneBlocks &&
		format.VerifyZoneBlocks(*zone, s.TotalDataBlocks) != nil {
		// No mount starts with this value, so none could correct it. Zones only guide allocations.
		setCounter(p, "volume options", "data_alloc_zone_blocks", zone, 0)
		setCounter(p, "volume options", "set_bits", &s.VolOpt.SetBits, 0)
	}
	p.extents(c, "data_alloc", &s.DataAlloc)
	if !c.fsLost.Load() {
		setCounter(p, inodeCount, "inode_count", &s.InodeCount, c.inodeCount)
	}
	for _, l := range c.logs {
		lt, before := l.LogTrees, len(p.Counters)
		p.list(c, l.name+" meta_avail", &lt.MetaAvail)
		p.list(c, l.name+" meta_freed", &lt.MetaFreed)
		p.extents(c, l.name+" data_avail", &lt.DataAvail)
		p.extents(c, l.name+" data_freed", &lt.DataFreed)
		if len(p.Counters) > before {
			p.LogTrees = append(p.LogTrees, lt)
		}
	}
}

// finishPlan marks the findings that the plan repairs. Space without owner may be allocated again
// only if all other references to space are undamaged.
// The caller holds c.mu.
func (c *checker) finishPlan(r *Report) {
	p := &r.Plan
	counted := map[string]bool{}
	for _, x := range p.Counters {
		counted[x.Structure] = true
	}
	for _, b := range p.Blooms {
		counted[b.Structure] = true
	}
	damage := 0
	for rule := range r.ByRule {
		if space := rule >= 7 && rule <= 24 || rule == 33; space {
			damage += c.errors[rule]
		}
	}
	for i := range r.Findings {
		f := &r.Findings[i]
		f.Repairable = f.Severity == Error && (f.Rule == 7 || f.Rule == 14 || f.Rule == 15 || f.Rule == 26) &&
			counted[f.Structure]
		if f.Repairable && f.Rule != 26 {
			damage--
		}
	}
	xattrs := true // all xattrs are readable
	for rule := 27; rule <= 34; rule++ {
		xattrs = xattrs && c.errors[rule] == 0
	}
	if !xattrs {
		p.Srch = nil
	}
	p.SrchEntries = len(p.Srch)
	broken := damage + c.errors[3] + c.errors[40]
	if (broken == 0 || !p.rebuild(r, broken, xattrs)) && damage > 0 && len(p.Meta)+len(p.Data) > 0 {
		p.Meta, p.Data = nil, nil
		p.Kept = append(p.Kept, "space without owner stays as it is, because structures that could own it are damaged")
	}
	if damage > 0 && len(p.Rebuild) == 0 && len(p.Inodes) > 0 {
		p.Inodes = nil
		p.Kept = append(p.Kept, "inodes without a name stay, because a deletion takes metadata blocks, "+
			"and what says which are free is damaged")
	}
	for i := range r.Findings {
		f := &r.Findings[i]
		f.Repairable = f.Repairable || f.Rule == 4 && counted[f.Structure] ||
			f.Severity != Error && (f.Rule == 17 && holds(p.Meta, f.Block) || f.Rule == 21 && len(p.Data) > 0) ||
			f.Severity == Oddity && f.Rule == 29 && len(p.Inodes) > 0 ||
			f.Rule == 37 && len(p.Srch) > 0 || f.Rule == 5 && f.Block != 0 && slices.Contains(p.Slots,
			int(f.Block-format.QuorumBlkno))
	}
}

// rebuild plans to empty damaged records that can be made from the rest. It returns false if the
// volume has other damage: then space without owner may be in use, and xattrs may be missing.
func (p *Plan) rebuild(r *Report, damage int, xattrs bool) bool {
	records := p.records()
	bad := map[string]bool{}
	var at []int
	for i, f := range r.Findings {
		name := f.Structure
		if strings.HasPrefix(name, "srch file ") || strings.HasPrefix(name, "srch compaction ") {
			name = srchRoot
		}
		broken := f.Rule == 3 || f.Rule >= 7 && f.Rule <= 15 || f.Rule == 40
		if f.Severity == Error && !f.Repairable && broken && records[name] != nil {
			bad[name] = true
			at = append(at, i)
		}
	}
	if len(at) != damage || bad[srchRoot] && !xattrs {
		return false
	}
	for _, i := range at {
		r.Findings[i].Repairable = true
	}
	for _, name := range slices.Sorted(maps.Keys(bad)) {
		records[name]()
		p.Rebuild = append(p.Rebuild, name)
	}
	p.Meta, p.Data, p.Srch, p.SrchEntries, p.Inodes = nil, nil, nil, 0, nil // the next plan has them
	return true
}

const srchRoot = "srch_root"

// records are the functions that empty structures which can be rebuilt, by name.
func (p *Plan) records() map[string]func() {
	s := &p.Super
	records := map[string]func(){
		"data_alloc": func() { s.DataAlloc = format.AllocRoot{} },
		srchRoot:     func() { s.SrchRoot = format.BtreeRoot{} },
	}
	for i := range s.MetaAlloc {
		records[fmt.Sprintf("meta_alloc[%d]", i)] = func() { s.MetaAlloc[i] = format.AllocRoot{} }
		records[fmt.Sprintf("server_meta_avail[%d]", i)] = func() { s.ServerMetaAvail[i] = format.AllocList{} }
		records[fmt.Sprintf("server_meta_freed[%d]", i)] = func() { s.ServerMetaFreed[i] = format.AllocList{} }
	}
	return records
}

func (p *Plan) fill() {
	p.Counters, p.Meta, p.Data = orEmpty(p.Counters), orEmpty(p.Meta), orEmpty(p.Data)
	p.Slots, p.Blooms, p.Rebuild, p.Kept = orEmpty(p.Slots), orEmpty(p.Blooms), orEmpty(p.Rebuild), orEmpty(p.Kept)
	p.Inodes = orEmpty(p.Inodes)
}

// orEmpty returns an empty list for nil, which JSON encodes as null: many programs cannot iterate
// over that.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// holds reports whether a block is in one of the extents.
func holds(list []Extent, b format.Blkno) bool {
	i, ok := slices.BinarySearchFunc(list, b, func(x Extent, b format.Blkno) int { return cmp.Compare(x.Start, b) })
	return ok || i > 0 && uint64(b-list[i-1].Start) < list[i-1].Blocks
}

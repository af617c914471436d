// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"scoutfs/base/text"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
)

// subtree is a block without an owner and all below it. Its span is from its first to its last
// item.
type subtree struct {
	branch
	items       int
	maxSeq      uint64 // the highest seq of the subtree's items
	transaction uint64 // the greatest meta_seq of its inodes
	isBroken    bool   // some of its blocks are damaged
	isTaken     bool
}

// strays are the blocks without an owner. Every block has one on an undamaged volume, so these are
// what the damaged blocks have referred to.
type strays struct {
	trees []*subtree // ascending by their first keys
	// listed has the entries of list blocks without an owner. Those lists are of several moments,
	// so an entry need not be free.
	listed   *blockset.Set
	hasLists bool
	// hasDamaged says that some block is in no subtree, and of no known kind. It may have been the
	// child of a lost parent.
	hasDamaged bool
}

// adopt finds the children of the parents that are lost, and the log trees that logs_root has lost.
func (s *survey) adopt(logs *tree) error {
	for _, d := range s.damages {
		if d.tree == logs && d.branch.level == 0 {
			d.action, s.lostLogs = findLogs, true
		}
	}
	if !s.lostLogs && !slices.ContainsFunc(s.damages, isLostParent) {
		return nil
	}
	found, err := s.findStrays()
	if err != nil {
		return err
	}
	if lost := s.lostParents(logsKeys); len(lost) > 0 {
		if err := s.adoptChildren(lost, found, s.addLog); err != nil {
			return err
		}
		if found, err = s.findStrays(); err != nil { // the log trees own many of them
			return err
		}
		s.lostLogs = s.lostLogs || found.hasDamaged
	}
	lost := s.lostParents(itemKeys)
	if err := s.adoptChildren(lost, found, nil); err != nil {
		return err
	}
	if s.lostLogs || len(lost) > 1 && !s.hidesBlocks {
		return s.adoptLogs(found)
	}
	return nil
}

const findLogs = "find its log trees among the blocks that have no owner"

func isLostParent(d *damage) bool { return d.tree != nil && d.action == "" && d.branch.level > 0 }

// lostParents returns those of one kind of tree, first those of fs_root.
func (s *survey) lostParents(kind span) (list []*damage) {
	for _, d := range slices.Backward(s.damages) {
		if isLostParent(d) && d.tree.keys == kind {
			list = append(list, d)
		}
	}
	return list
}

// isStray reports whether a block has no owner.
func (s *survey) isStray(b format.Blkno) bool {
	return s.isInside(b) && !s.used.Has(uint64(b)) && !s.free.Has(uint64(b))
}

func (s *survey) findStrays() (*strays, error) {
	found := &strays{listed: blockset.New(s.total)}
	var levels [format.MaxHeight][]format.BlockRef
	var lists []format.BlockRef
	var unknown []uint64
	err := s.eachHeader(blockset.InNeither(s.used, s.free, uint64(format.FirstMetaBlkno)),
		func(b format.Blkno, h format.BtreeBlock) {
			ref := format.BlockRef{Blkno: b, Seq: h.Hdr.Seq}
			switch isOurs := h.Hdr.Fsid == s.fsid && h.Hdr.Blkno == b; {
			case isOurs && isDraft(s.super, ref.Seq):
			case isOurs && h.Hdr.Magic == format.MagicBtree && h.Level < format.MaxHeight:
				levels[h.Level] = append(levels[h.Level], ref)
			case isOurs && h.Hdr.Magic == format.MagicAllocList:
				lists = append(lists, ref)
			case isOurs && h.Hdr.Magic.String() != format.Magic(0).String(), s.hidesBlocks:
			default:
				unknown = append(unknown, uint64(b))
			}
		})
	if err != nil {
		return nil, err
	}
	for _, ref := range lists {
		b, err := s.block(ref, format.MagicAllocList)
		if err == nil {
			found.hasLists = addEntries(found.listed, b) || found.hasLists
			s.evidence.Add(uint64(ref.Blkno), 1)
		} else if asDamage(err) == nil {
			return nil, err
		}
	}
	below := blockset.New(s.total) // blocks in subtrees
	for level, refs := range slices.Backward(levels[:]) {
		for _, ref := range refs {
			if below.Has(uint64(ref.Blkno)) {
				continue
			}
			t := &subtree{branch: branch{ref, level, allKeys}}
			var blocks []format.Blkno
			ok, err := s.inspect(t, []branch{t.branch}, &blocks)
			switch {
			case err != nil:
				return nil, err
			case ok && t.items > 0:
				found.trees = append(found.trees, t)
				for _, b := range blocks {
					below.Add(uint64(b), 1)
				}
			case ok && t.isBroken:
				unknown = append(unknown, uint64(ref.Blkno))
			}
		}
	}
	found.hasDamaged = slices.ContainsFunc(unknown, func(b uint64) bool {
		return !below.Has(b) && !found.listed.Has(b)
	})
	slices.SortStableFunc(found.trees, func(a, b *subtree) int { return a.lo.Compare(&b.lo) })
	return found, nil
}

// eachHeader reads the headers of some runs of blocks. A header is zero if its read fails.
func (s *survey) eachHeader(runs iter.Seq2[uint64, uint64], fn func(format.Blkno, format.BtreeBlock)) error {
	const batch = 64
	blknos := make([]format.Blkno, 0, batch)
	for start, n := range runs {
		for end := start + n; start < end; start += batch {
			blknos = blknos[:0]
			for b := start; b < min(end, start+batch); b++ {
				blknos = append(blknos, format.Blkno(b))
			}
			err := s.batch(blknos, format.SmallSize, func(i int, b []byte, err error) {
				var h format.BtreeBlock
				if err == nil {
					h, _ = format.Load[format.BtreeBlock](b)
				}
				fn(blknos[i], h)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// inspect adds what is below some branches to t. It reports false if a block has an owner, which
// shows that the parent is out of date. The original leaks such parents.
func (s *survey) inspect(t *subtree, list []branch, blocks *[]format.Blkno) (ok bool, _ error) {
	if slices.ContainsFunc(list, func(b branch) bool { return !s.isStray(b.ref.Blkno) }) {
		return false, nil
	}
	for i, b := range list {
		*blocks = append(*blocks, b.ref.Blkno)
		n, err := s.node(list[i:])
		switch {
		case asDamage(err) != nil:
			t.isBroken = true
		case err != nil:
			return false, err
		case n.level > 0:
			if ok, err := s.inspect(t, n.children(b, allKeys), blocks); !ok {
				return false, err
			}
		default:
			t.addLeaf(n)
		}
	}
	return true, nil
}

func (t *subtree) addLeaf(n *node) {
	for i := range n.items {
		it := &n.items[i]
		if t.items++; t.items == 1 {
			t.lo = it.Key
		}
		t.hi, t.maxSeq = it.Key, max(t.maxSeq, it.Seq)
		if it.Key.Zone == format.ZoneInodeIndex && it.Key.Type == format.TypeMetaSeq {
			t.transaction = max(t.transaction, it.Key.Second)
		}
	}
}

// adoptChildren gives each lost parent the subtrees that fit into its place. All versions of an
// item have sequence numbers, so it does no harm if two lost parents exchange children.
func (s *survey) adoptChildren(lost []*damage, found *strays, fn func(*view.Item) error) error {
	for _, d := range lost {
		children, isContested := found.take(d)
		isGuess := s.hidesBlocks || found.hasLists || isContested && len(lost) == 1
		if len(lost) > 1 {
			d.tree.isInput = false
		}
		d.action = fmt.Sprintf("rebuild it from %s", text.Counted(len(children), "child", "children"))
		var patch []branch
		for _, c := range children {
			patch = append(patch, c.branch)
		}
		switch {
		case d.tree.keys == logsKeys:
		case isGuess:
			d.action += ", which may be out of date because of other damage"
			s.holes = append(s.holes, &hole{span: d.branch.span, tree: d.tree, isGuess: true})
		case found.hasDamaged || len(patch) == 0 || slices.ContainsFunc(children, isBroken):
			d.action += ", and replace what the others had"
			for _, gap := range gapsIn(d.branch.span, patch) {
				s.holes = append(s.holes, &hole{span: gap, tree: d.tree})
			}
		}
		s.patches[d.ref] = patch
		if err := s.walk(d.tree, patch, fn); err != nil {
			return err
		}
	}
	return nil
}

func isBroken(t *subtree) bool { return t.isBroken }

// take returns subtrees for the place of a lost parent, in ascending order. Of those that overlap,
// it takes the one with the newest item.
func (f *strays) take(d *damage) (children []*subtree, isContested bool) {
	var fit []*subtree
	for _, t := range f.trees {
		isInside := d.branch.has(&t.lo) && d.branch.has(&t.hi) && d.tree.keys.has(&t.lo) && d.tree.keys.has(&t.hi)
		if isInside && !t.isTaken && t.level < d.branch.level {
			fit = append(fit, t)
		}
	}
	slices.SortStableFunc(fit, func(a, b *subtree) int {
		return cmp.Or(cmp.Compare(b.maxSeq, a.maxSeq), cmp.Compare(b.level, a.level))
	})
	for _, t := range fit {
		i, _ := slices.BinarySearchFunc(children, t, func(a, b *subtree) int { return a.hi.Compare(&b.lo) })
		if i < len(children) && children[i].meets(t.span) {
			isContested = true
			continue
		}
		t.isTaken, children = true, slices.Insert(children, i, t)
	}
	return children, isContested
}

// gapsIn returns the keys of a span that are in none of some ascending branches.
func gapsIn(s span, list []branch) (gaps []span) {
	for _, b := range list {
		if s.lo.Less(&b.lo) {
			gaps = append(gaps, span{s.lo, b.lo.Dec()})
		}
		s.lo = b.hi.Inc()
	}
	if !s.hi.Less(&s.lo) {
		gaps = append(gaps, s)
	}
	return gaps
}

// adoptLogs takes the remaining subtrees of items for log trees.
//
// The log tree of a mount that has died also has lists of free blocks, which hold whatever was
// last written to them. A subtree among those counts only if it is whole, begins and ends as a log
// tree does, and is newer than fs_root. An older version of a log tree does no harm beside the
// newest one. But the newest may be a transaction that was written and not committed.
func (s *survey) adoptLogs(found *strays) error {
	s.hidesData = s.hidesData || found.hasLists
	merged, err := s.mergedSeq()
	if err != nil {
		return err
	}
	for _, c := range found.trees {
		if c.isTaken || !itemKeys.has(&c.lo) || !itemKeys.has(&c.hi) {
			continue
		}
		t := &tree{name: fmt.Sprint("the log tree in block ", c.ref.Blkno), keys: itemKeys}
		t.roots = []branch{{c.ref, c.level, allKeys}}
		if s.hidesBlocks || found.listed.Has(uint64(c.ref.Blkno)) {
			if c.isBroken || c.lo.Zone != format.ZoneInodeIndex || c.hi.Zone != format.ZoneFS || c.maxSeq <= merged {
				continue
			}
			s.unsureSeqs[c.transaction] = true
		}
		t.isInput = s.lostLogs && s.mergeSeq != 0 && c.maxSeq <= s.main.maxSeq
		s.logs = append(s.logs, t)
		if err := s.walk(t, t.roots, nil); err != nil {
			return err
		}
	}
	if s.lostLogs && (found.hasDamaged || s.hidesBlocks) {
		s.notes = append(s.notes, "other damage may hide a log tree, so recent changes may be lost without a trace")
	}
	return nil
}

// mergedSeq returns the greatest sequence number of the items that earlier merges have brought to
// fs_root.
func (s *survey) mergedSeq() (seq uint64, _ error) {
	if s.mergeSeq == 0 {
		return s.main.maxSeq, nil
	}
	for _, left := range s.unmergedOf {
		if err := s.eachOf(s.main, left, func(it *view.Item) { seq = max(seq, it.Seq) }); err != nil {
			return 0, err
		}
	}
	return cmp.Or(seq, s.main.maxSeq), nil
}

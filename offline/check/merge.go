// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"slices"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// Names of owners; the sequence number is appended.
const (
	completionName = "merge completion"
	freeingName    = "merge freeing"
)

// mergeItems are the items of the log_merge tree.
type mergeItems struct {
	status    []treeItem[format.MergeStatus]
	ranges    []treeItem[format.MergeRange]
	requests  []treeItem[format.MergeRequest]
	completes []treeItem[format.MergeComplete]
	freeings  []treeItem[format.MergeFreeing]
}

// treeItem is an item of one of the server's trees.
type treeItem[T any] struct {
	at  place
	val T
}

// mergeState is the part of the running merge that the check of file system items needs.
type mergeState struct {
	seq uint64 // the seq of the status item, 0 without a merge
	// tops are the blocks of fs_root that a completion replaces, with the blocks below them.
	tops map[format.Blkno]string
	left []mergePart // ranges that fs_root lacks of the merge's inputs, ascending
}

// mergePart is a range of keys that has still to be merged.
type mergePart struct {
	at     place
	lo, hi format.Key
}

// addItem appends an item, unless its value is too short for a T, which rule 13 reports.
func addItem[T format.Fixed](list *[]treeItem[T], p place, key *format.Key, val []byte) {
	if v, ok := format.Load[T](val); ok {
		k := *key
		p.key = &k
		*list = append(*list, treeItem[T]{at: p, val: v})
	}
}

// readMergeItems walks the log_merge tree.
func (c *checker) readMergeItems() *mergeItems {
	m := &mergeItems{}
	c.walkItems(&tree{name: "log_merge", kind: treeMerge, root: c.super.LogMerge},
		func(p place, key *format.Key, _ uint64, val []byte) {
			switch key.Zone {
			case format.ZoneMergeStatus:
				addItem(&m.status, p, key, val)
			case format.ZoneMergeRange:
				addItem(&m.ranges, p, key, val)
			case format.ZoneMergeRequest:
				addItem(&m.requests, p, key, val)
			case format.ZoneMergeComplete:
				addItem(&m.completes, p, key, val)
			case format.ZoneMergeFreeing:
				addItem(&m.freeings, p, key, val)
			}
		})
	return m
}

// checkMerge checks the running merge and the trees that it owns: rules 18 to
// 20 and 24.
func (c *checker) checkMerge(m *mergeItems) {
	c.merge.tops = map[format.Blkno]string{}
	if len(m.status) > 0 {
		c.merge.seq = m.status[0].val.Seq
	}
	c.checkMergeFields(m)
	c.checkMergeRanges(m)
	for i := range m.requests {
		r := &m.requests[i]
		name := fmt.Sprintf("merge request %d", r.at.key.Second)
		c.checkList(name+" meta_avail", &r.val.MetaAvail)
		c.checkList(name+" meta_freed", &r.val.MetaFreed)
	}
	for i := range m.completes {
		c.checkComplete(&m.completes[i])
	}
	for i := range m.freeings {
		c.checkFreeing(&m.freeings[i])
	}
}

// checkMergeFields checks the items by themselves.
func (c *checker) checkMergeFields(m *mergeItems) {
	if len(m.status) > 0 {
		s := &m.status[0]
		c.checkSeq(s.at, "seq", s.val.Seq)
		if s.val.NrRequests != uint64(len(m.requests)) {
			c.err(24, s.at, "nr_requests is %d, there are %d requests", s.val.NrRequests, len(m.requests))
		}
	}
	for _, r := range m.ranges {
		if *r.at.key != format.KeyMergeRange(r.val.Start) {
			c.err(24, r.at, "the key is not that of a range from %v on", r.val.Start)
		}
	}
	for _, r := range m.requests {
		if r.at.key.First != uint64(r.val.Rid) || r.at.key.Second != r.val.Seq {
			c.err(24, r.at, "the value says rid %d seq %d", r.val.Rid, r.val.Seq)
		}
		c.checkSeq(r.at, "seq", r.val.Seq)
		c.checkSeq(r.at, "input_seq", r.val.InputSeq)
	}
	for _, r := range m.completes {
		if r.at.key.First != r.val.Seq {
			c.err(24, r.at, "the value says seq %d", r.val.Seq)
		}
		c.checkSeq(r.at, "seq", r.val.Seq)
	}
	for _, r := range m.freeings {
		if r.at.key.First != r.val.Seq {
			c.err(24, r.at, "the value says seq %d", r.val.Seq)
		}
		c.checkSeq(r.at, "seq", r.val.Seq)
	}
}

// unspliced reports whether a completion still owns blocks.
func unspliced(m *format.MergeComplete) bool {
	return !m.MetaAvail.Ref.IsNull() || !m.MetaFreed.Ref.IsNull()
}

// inPlace reports whether a completion's tree is already a part of fs_root, while the server has
// not taken over its lists.
func (c *checker) inPlace(m *format.MergeComplete) bool {
	top, ok := c.findTop(&m.Start)
	return ok && top.ref == m.Root.Ref
}

// checkMergeRanges checks that parts of the merge are disjoint. Rule 24.
func (c *checker) checkMergeRanges(m *mergeItems) {
	var parts []mergePart
	for _, r := range m.ranges {
		parts = append(parts, mergePart{r.at, r.val.Start, r.val.End})
	}
	for _, r := range m.requests {
		parts = append(parts, mergePart{r.at, r.val.Start, r.val.End})
	}
	for _, r := range m.completes {
		if left, ok := view.Unmerged(&r.val, func() bool { return c.inPlace(&r.val) }); ok {
			parts = append(parts, mergePart{r.at, left.Lo, left.Hi})
		}
	}
	if len(m.status) == 0 && len(m.ranges)+len(m.requests)+len(m.completes) > 0 {
		c.err(24, place{structure: "log_merge", block: c.super.LogMerge.Ref.Blkno},
			"%d ranges, %d requests and %d completions without a status item",
			len(m.ranges), len(m.requests), len(m.completes))
	}
	c.merge.left = parts
	slices.SortFunc(parts, func(a, b mergePart) int { return a.lo.Compare(&b.lo) })
	for i := range parts {
		p := &parts[i]
		if p.hi.Less(&p.lo) {
			c.err(24, p.at, "starts at %v and ends at %v", p.lo, p.hi)
		}
		if i > 0 && !parts[i-1].hi.Less(&p.lo) {
			c.err(24, p.at, "starts at %v, but %v ends at %v", p.lo, parts[i-1].at.key, parts[i-1].hi)
		}
	}
}

// checkComplete walks the blocks that a completion owns. Rules 18 and 20.
func (c *checker) checkComplete(m *treeItem[format.MergeComplete]) {
	if !unspliced(&m.val) {
		return
	}
	name := fmt.Sprintf(completionName+" %d", m.at.key.First)
	c.checkList(name+" meta_avail", &m.val.MetaAvail)
	c.checkList(name+" meta_freed", &m.val.MetaFreed)
	t := &tree{name: name, kind: treeFS, root: m.val.Root}
	if c.super.FSRoot.Height > 0 {
		top, ok := c.findTop(&m.val.Start)
		if !ok {
			c.err(18, m.at, "the block of fs_root on the path to %v cannot be found", m.val.Start)
			c.lost.Store(true)
			return
		}
		if other, dup := c.merge.tops[top.ref.Blkno]; dup {
			c.err(20, m.at, "covers the same block of fs_root, %d, as %s", top.ref.Blkno, other)
		}
		c.merge.tops[top.ref.Blkno] = name
		if c.super.FSRoot.Height > 2 {
			t.lo, t.hi, t.subtree = top.lo, top.hi, true
		}
	}
	c.walk(t)
}

// topLevel is the level of the blocks of fs_root that completions replace.
func (c *checker) topLevel() int { return min(int(c.super.FSRoot.Height)-1, 1) }

// findTop returns the block of fs_root that a completion starting at a key replaces.
func (c *checker) findTop(key *format.Key) (top child, ok bool) {
	root := &c.super.FSRoot
	if root.Height > format.MaxHeight {
		return top, false
	}
	top = child{ref: root.Ref, hi: format.KeyMax}
	w := &walker{c: c, t: &tree{name: "fs_root"}}
	for level := int(root.Height) - 1; level > c.topLevel(); level-- {
		n := w.peek(&top, level)
		if n == nil {
			return top, false
		}
		found := false
		for _, ch := range n.appendChildren(nil, &top) {
			if !ch.hi.Less(key) {
				top, found = ch, true
				break
			}
		}
		n.free()
		if !found {
			return top, false
		}
	}
	return top, true
}

// checkFreeing walks the remaining blocks of a dead log tree. Rule 19.
func (c *checker) checkFreeing(m *treeItem[format.MergeFreeing]) {
	freed := func(hi *format.Key) bool { return hi.Less(&m.val.Key) }
	c.walk(&tree{
		name: fmt.Sprintf(freeingName+" %d", m.at.key.First), kind: treeLog, root: m.val.Root, holes: true,
		gone: func(hi *format.Key, level int) bool { return level == 0 && freed(hi) },
		soft: func(hi *format.Key, level int) bool { return level > 0 && freed(hi) },
	})
}

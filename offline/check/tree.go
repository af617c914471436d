// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"encoding/binary"

	"scoutfs/block"
	"scoutfs/format"
)

// tree is a btree to walk.
type tree struct {
	// holes: the server may have put empty leaves in. See
	// doc/reference/protocol.md#merges-beside-damage.
	holes bool

	name    string // names the tree in messages, and as the owner of its blocks
	kind    treeKind
	root    format.BtreeRoot
	subtree bool       // part of a taller tree: bounds and number of children are its own
	lo      format.Key // smallest and greatest key; the zero hi means all
	hi      format.Key
	items   bool // an item tree, or a part of one: after unreadable blocks, missing items are no finding
	files   bool // the same for entries of srch files
	batch   int  // leaves read at once; 0: batchBlocks

	// shared reports whether another structure owns a block although the tree refers to it.
	shared func(ref format.BlockRef, level int) bool
	// gone reports whether a child was freed already, by its upper bound.
	gone func(hi *format.Key, level int) bool
	// soft reports whether a parent may have been freed already.
	soft func(hi *format.Key, level int) bool
	// leaves receives the leaves in order and must free their buffers. If it returns false the
	// walk ends.
	leaves func([]*node) bool
}

// child is a block of a tree with the valid range of its keys.
type child struct {
	ref    format.BlockRef
	lo, hi format.Key
	unsure bool // may be freed: damage is no finding
	shared bool // owned by another structure
}

// walk reads a tree and checks rules 3, 7 to 13 and the ownership of its blocks.
func (c *checker) walk(t *tree) {
	if !c.checkRoot(t.name, &t.root) {
		(&walker{c: c, t: t}).loses()
		return
	}
	if t.root.Height == 0 {
		return
	}
	t.batch = cmp.Or(t.batch, batchBlocks)
	if t.hi == (format.Key{}) {
		t.hi = format.KeyMax
	}
	w := &walker{c: c, t: t, owner: c.ownerID(t.name)}
	w.visit([]child{{ref: t.root.Ref, lo: t.lo, hi: t.hi}}, int(t.root.Height)-1)
}

// walkItems walks a tree and calls fn for each item in order.
func (c *checker) walkItems(t *tree, fn func(p place, key *format.Key, seq uint64, val []byte)) {
	t.leaves = func(leaves []*node) bool {
		for _, n := range leaves {
			p := place{structure: t.name, block: n.hdr.Hdr.Blkno}
			for _, i := range n.order {
				it := &n.items[i]
				if val := n.value(it); val != nil && it.Flags&format.ItemFlagDeletion == 0 {
					p.key = &it.Key
					fn(p, &it.Key, it.Seq, val)
				}
			}
			n.free()
		}
		return c.ctx.Err() == nil
	}
	c.walk(t)
}

// checkRoot checks rule 3 and reports whether the tree can be walked.
func (c *checker) checkRoot(name string, r *format.BtreeRoot) bool {
	p := place{structure: name, block: r.Ref.Blkno}
	if r.Height > format.MaxHeight {
		c.err(3, p, "height %d is above %d", r.Height, format.MaxHeight)
		return false
	}
	if (r.Height == 0) != r.Ref.IsNull() {
		c.err(3, p, "height %d with a reference to block %d", r.Height, r.Ref.Blkno)
		return false
	}
	return true
}

// walker is one walk.
type walker struct {
	c     *checker
	t     *tree
	owner owner
}

// loses records that a part of the tree is unknown.
func (w *walker) loses() {
	w.c.lost.Store(true)
	if w.t.items {
		w.c.fsLost.Store(true)
	}
	if w.t.items || w.t.files {
		w.c.srchLost.Store(true)
	}
}

// loseInodes records the inodes whose items were between two keys.
func (c *checker) loseInodes(lo, hi *format.Key) {
	r := Inodes{format.RootIno, c.super.NextIno}
	if lo.Zone == format.ZoneFS {
		r.First = format.Ino(lo.First)
	}
	if hi.Zone == format.ZoneFS {
		r.Last = min(r.Last, format.Ino(hi.First))
	}
	if lo.Zone > format.ZoneFS || hi.Zone < format.ZoneFS || r.First > r.Last {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.Lost = append(c.report.Lost, r)
}

// batch is a group of blocks that are read at once.
type batch struct {
	children []child
	nodes    chan []*node // gets what parse made of each
}

// visit reads blocks of one level and all below them, in order, some batches of leaves ahead.
func (w *walker) visit(children []child, level int) bool {
	size, ahead := w.t.batch, aheadBlocks/batchBlocks-1
	if level > 0 {
		size, ahead = min(size, 8), 0 // the blocks below them come first
	}
	var started []*batch
	for len(children)+len(started) > 0 {
		for len(children) > 0 && len(started) <= ahead {
			n := min(len(children), size)
			started = append(started, w.start(children[:n], level))
			children = children[n:]
		}
		cur := started[0]
		started = started[1:]
		if !w.visitBatch(cur, level) || w.c.ctx.Err() != nil {
			for _, b := range started {
				freeLeaves(<-b.nodes)
			}
			return false
		}
	}
	return true
}

// start claims blocks and starts to read and check them.
func (w *walker) start(children []child, level int) *batch {
	b := &batch{nodes: make(chan []*node, 1)}
	refs := make([]format.BlockRef, 0, len(children))
	for _, ch := range children {
		if !w.admit(&ch, level) {
			continue
		}
		b.children = append(b.children, ch)
		if ch.unsure {
			ch.ref = format.BlockRef{} // see peek
		}
		refs = append(refs, ch.ref)
	}
	go func() {
		nodes := make([]*node, len(refs))
		w.c.readEach(w.t.name, refs, format.MagicBtree, func(i int, buf []byte) {
			nodes[i] = w.parse(&b.children[i], buf, level)
		})
		b.nodes <- nodes
	}()
	return b
}

func (w *walker) visitBatch(b *batch, level int) bool {
	nodes := <-b.nodes
	if level == 0 {
		return w.emit(nodes)
	}
	var below []child
	for i, n := range nodes {
		if n != nil {
			below = n.appendChildren(below, &b.children[i])
			n.free()
		}
	}
	return w.visit(below, level-1)
}

// admit claims a block and reports whether it has to be read.
func (w *walker) admit(ch *child, level int) bool {
	if w.t.shared != nil && !ch.shared {
		ch.shared = w.t.shared(ch.ref, level)
	}
	switch {
	case w.t.gone != nil && w.t.gone(&ch.hi, level):
		return false
	case w.t.soft != nil && w.t.soft(&ch.hi, level):
		ch.unsure = true
		return w.c.claimSoft(ch.ref.Blkno) && level > 1
	case ch.shared:
		return true
	}
	if !w.c.claim(ch.ref.Blkno, w.owner) {
		w.loses()
		return false
	}
	return true
}

// parse checks a block that was read. It returns no node if the block cannot be used.
func (w *walker) parse(ch *child, buf []byte, level int) *node {
	if ch.unsure {
		return w.peek(ch, level)
	}
	if buf == nil {
		w.loses()
		if w.t.items {
			w.c.loseInodes(&ch.lo, &ch.hi)
		}
		return nil
	}
	var p problems
	n, ok := parseNode(buf, level, &p)
	if n != nil {
		w.checkNode(n, ch, level, &p)
	} else {
		block.FreeBuf(buf)
	}
	if !ok {
		w.loses()
	}
	p.report(w.c, w.t.name, ch.ref.Blkno)
	return n
}

// peek reads a parent that may have been freed and reused, without findings.
func (w *walker) peek(ch *child, level int) *node {
	if ch.ref.Blkno < format.FirstMetaBlkno || uint64(ch.ref.Blkno) >= w.c.total {
		return nil
	}
	buf := block.AlignedBuf(format.LargeSize)
	err := block.ReadAt(w.c.meta, buf, int64(ch.ref.Blkno)<<format.LargeShift)
	if err == nil {
		err = w.c.verifyHeader(buf, ch.ref, format.MagicBtree)
	}
	if err == nil {
		if n, _ := parseNode(buf, level, &problems{}); n != nil {
			return n
		}
	}
	block.FreeBuf(buf)
	return nil
}

// emit passes leaves to the tree's function.
func (w *walker) emit(nodes []*node) bool {
	leaves := nodes[:0]
	for _, n := range nodes {
		if n != nil {
			leaves = append(leaves, n)
		}
	}
	if len(leaves) == 0 {
		return true
	}
	if w.t.leaves == nil {
		freeLeaves(leaves)
		return true
	}
	return w.t.leaves(leaves)
}

// checkNode checks a block against its place in the tree. Rules 11 to 13.
func (w *walker) checkNode(n *node, ch *child, level int, p *problems) {
	root := level == int(w.t.root.Height)-1
	at := place{structure: w.t.name, block: n.hdr.Hdr.Blkno}
	if len(n.order) > 0 {
		first, last := &n.items[n.order[0]].Key, &n.items[n.order[len(n.order)-1]].Key
		if first.Less(&ch.lo) {
			p.add(11, first, "the parent's keys start at %v", ch.lo)
		}
		if ch.hi.Less(last) {
			p.add(11, last, "the parent's keys end at %v", ch.hi)
		}
	}
	switch {
	case level > 0:
		w.checkParent(n, ch, root, p)
	case len(n.order) == 0 && !root && w.t.holes:
		w.c.odd(12, at, "empty leaf")
	case len(n.order) == 0 && !root:
		w.c.warn(12, at, "empty leaf")
	}
	if !root && len(n.order) > 0 && n.hdr.TotalItemBytes < format.BtreeLowWater {
		w.c.odd(12, at, "%d bytes of items are below the low-water mark", n.hdr.TotalItemBytes)
	}
	if n.hdr.Hdr.Seq == 1 && len(n.items) == 2 && n.mkfsHeights() {
		w.c.odd(8, at, "AVL heights as mkfs of the original stores them")
	}
	if level == 0 {
		w.checkShapes(n, p)
	}
}

func (w *walker) checkParent(n *node, ch *child, root bool, p *problems) {
	whole := !w.t.subtree || !root
	if len(n.order) == 0 || whole && len(n.order) < 2 {
		p.add(11, nil, "parent with %d children", len(n.order))
	}
	if len(n.order) > 0 && ch.hi == format.KeyMax && !w.t.subtree {
		if last := n.items[n.order[len(n.order)-1]].Key; last != format.KeyMax {
			p.add(11, &last, "the last key on the right edge is not all ones")
		}
	}
	for _, i := range n.order {
		it := &n.items[i]
		if len(n.value(it)) != format.Size[format.BlockRef]() {
			p.add(11, &it.Key, "parent item with a value of %d bytes", it.ValLen)
			w.loses()
		}
		if it.Flags != 0 {
			p.add(13, &it.Key, "parent item with flags %#x", it.Flags)
		}
	}
}

// checkShapes checks the items of a leaf by themselves. Rule 13.
func (w *walker) checkShapes(n *node, p *problems) {
	seqs := false
	for i := range n.items {
		it := &n.items[i]
		if n.value(it) == nil {
			continue
		}
		if rule, why := w.t.kind.wrong(it, uint64(w.c.super.FmtVers)); why != "" {
			p.add(rule, &it.Key, "%s", why)
		}
		seqs = seqs || it.Seq != 0 && !w.t.kind.forest()
	}
	if seqs {
		w.c.odd(13, place{structure: w.t.name, block: n.hdr.Hdr.Blkno},
			"items with seqs in a tree that has none, as mkfs of the original writes them")
	}
}

// appendChildren appends the blocks that a parent refers to.
func (n *node) appendChildren(out []child, ch *child) []child {
	lo := ch.lo
	for _, i := range n.order {
		it := &n.items[i]
		hi := it.Key
		if ch.hi.Less(&hi) {
			hi = ch.hi
		}
		if val := n.value(it); len(val) == 16 {
			out = append(out, child{lo: lo, hi: hi, unsure: ch.unsure, shared: ch.shared, ref: format.BlockRef{
				Blkno: format.Blkno(binary.LittleEndian.Uint64(val)), Seq: binary.LittleEndian.Uint64(val[8:])}})
		}
		lo = it.Key.Inc()
	}
	return out
}

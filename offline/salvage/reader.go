// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sort"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
)

const (
	readAhead   = 16  // blocks in a batch
	cachedNodes = 256 // each takes up to 150 KiB
)

// branch is a block of a btree, with the keys that may be below it.
type branch struct {
	ref   format.BlockRef
	level int
	span
}

// rootOf returns the root block of a tree, if it has one.
func rootOf(r format.BtreeRoot) []branch {
	if r.Ref.IsNull() {
		return nil
	}
	return []branch{{r.Ref, int(r.Height) - 1, allKeys}}
}

// node is a valid block of a btree. The value of an item is nil only if the item is a deletion.
type node struct {
	ref   format.BlockRef
	level int
	items []view.Item // ascending
}

// search returns the index of the first item from a key on.
func (n *node) search(k *format.Key) int {
	return sort.Search(len(n.items), func(i int) bool { return !n.items[i].Key.Less(k) })
}

// children returns those children of the parent at b that meet some keys.
func (n *node) children(b branch, want span) (list []branch) {
	for i := n.search(&want.lo); i < len(n.items); i++ {
		s := span{b.lo, n.items[i].Key}
		if i > 0 {
			s.lo = n.items[i-1].Key.Inc()
		}
		if want.hi.Less(&s.lo) {
			break
		}
		if s.meets(b.span) {
			ref, _ := format.Load[format.BlockRef](n.items[i].Value)
			list = append(list, branch{ref, n.level - 1, s.within(b.span)})
		}
	}
	return list
}

// damageError says that a block is damaged, while the device works.
type damageError struct {
	blkno  format.Blkno
	reason error
	// isUnreadable says that the device has failed, or has returned a wrong header or checksum.
	isUnreadable bool
}

func (e *damageError) Error() string { return fmt.Sprintf("block %d: %v", e.blkno, e.reason) }

func damaged(b format.Blkno, reason error) error { return &damageError{blkno: b, reason: reason} }

func asDamage(err error) *damageError {
	d, _ := errors.AsType[*damageError](err)
	return d
}

// reader reads the blocks of the metadata device.
type reader struct {
	ctx      context.Context
	dev      block.Device
	fsid     uint64
	total    uint64 // the size of the device in blocks
	nodes    map[format.BlockRef]*node
	older    map[format.BlockRef]*node // the generation of the cache before nodes
	count    uint64                    // the number of blocks that were read
	progress func(blocks uint64)
}

// batch reads the first size bytes of some blocks. The bytes are valid only during the call of fn.
func (r *reader) batch(blknos []format.Blkno, size int, fn func(i int, b []byte, err error)) error {
	if err := context.Cause(r.ctx); err != nil {
		return err
	}
	ops := make([]block.Op, len(blknos))
	for i, b := range blknos {
		ops[i] = block.Op{Off: int64(b) << format.LargeShift, Buf: block.AlignedBuf(size)}
		defer block.FreeBuf(ops[i].Buf)
	}
	_ = r.dev.Do(ops) // each operation has its own error
	r.count += uint64(len(ops))
	r.progress(r.count)
	for i := range ops {
		err := ops[i].Err
		if err != nil {
			// A device that is gone must not look like a volume whose blocks are all damaged.
			if _, err := block.ReadSuper(r.dev); err != nil {
				return err
			}
			err = block.ReadAt(r.dev, ops[i].Buf, ops[i].Off)
		}
		fn(i, ops[i].Buf, err)
	}
	return nil
}

func (r *reader) isInside(b format.Blkno) bool {
	return b >= format.FirstMetaBlkno && uint64(b) < r.total
}

func (r *reader) verify(b []byte, ref format.BlockRef, magic format.Magic) error {
	return format.VerifyHeader(b, format.BlockHeader{Magic: magic, Fsid: r.fsid, Seq: ref.Seq, Blkno: ref.Blkno})
}

// block returns a copy of a block whose header and checksum are right, or a *damageError.
func (r *reader) block(ref format.BlockRef, magic format.Magic) (out []byte, _ error) {
	if !r.isInside(ref.Blkno) {
		return nil, damaged(ref.Blkno, errors.New("it lies outside of the device"))
	}
	var reason error
	err := r.batch([]format.Blkno{ref.Blkno}, format.LargeSize, func(_ int, b []byte, err error) {
		reason = err
		if err == nil {
			reason, out = r.verify(b, ref, magic), bytes.Clone(b)
		}
	})
	if err == nil && reason != nil {
		return nil, &damageError{blkno: ref.Blkno, reason: reason, isUnreadable: true}
	}
	return out, err
}

func (r *reader) cached(ref format.BlockRef) *node {
	if n := r.nodes[ref]; n != nil {
		return n
	}
	n := r.older[ref]
	if n != nil {
		r.keep(n)
	}
	return n
}

func (r *reader) keep(n *node) {
	if r.nodes == nil || len(r.nodes) >= cachedNodes {
		r.older, r.nodes = r.nodes, make(map[format.BlockRef]*node)
	}
	r.nodes[n.ref] = n
}

// node reads the first of some branches, and the next ones ahead. The error may be a *damageError.
func (r *reader) node(list []branch) (*node, error) {
	b := list[0]
	if r.cached(b.ref) == nil && len(list) > 1 {
		if err := r.prefetch(list[:min(len(list), readAhead)]); err != nil {
			return nil, err
		}
	}
	n := r.cached(b.ref)
	if n == nil {
		raw, err := r.block(b.ref, format.MagicBtree)
		if err != nil {
			return nil, err
		}
		if n, err = parseNode(raw, b.ref); err != nil {
			return nil, damaged(b.ref.Blkno, err)
		}
		r.keep(n)
	}
	if n.level != b.level {
		return nil, damaged(b.ref.Blkno, fmt.Errorf("it has level %d instead of %d", n.level, b.level))
	}
	if last := len(n.items) - 1; n.level == 0 && last >= 0 && !(b.has(&n.items[0].Key) && b.has(&n.items[last].Key)) {
		return nil, damaged(b.ref.Blkno, fmt.Errorf("its keys are not between %v and %v", b.lo, b.hi))
	}
	return n, nil
}

func (r *reader) prefetch(list []branch) error {
	var refs []format.BlockRef
	var blknos []format.Blkno
	for _, b := range list {
		if r.isInside(b.ref.Blkno) && r.cached(b.ref) == nil {
			refs, blknos = append(refs, b.ref), append(blknos, b.ref.Blkno)
		}
	}
	return r.batch(blknos, format.LargeSize, func(i int, b []byte, err error) {
		if err != nil || r.verify(b, refs[i], format.MagicBtree) != nil {
			return // the block's own turn reports it
		}
		if n, err := parseNode(bytes.Clone(b), refs[i]); err == nil {
			r.keep(n)
		}
	})
}

// parseNode keeps b.
func parseNode(b []byte, ref format.BlockRef) (*node, error) {
	if err := btree.VerifyBlock(b); err != nil {
		return nil, err
	}
	items, err := view.BlockItems(b)
	if err != nil {
		return nil, err
	}
	h, _ := format.Load[format.BtreeBlock](b)
	n := &node{ref: ref, level: int(h.Level), items: make([]view.Item, len(items))}
	for i, it := range items {
		n.items[i] = itemOf(b, it)
	}
	return n, nil
}

func itemOf(b []byte, it *format.BtreeItem) view.Item {
	out := view.Item{Key: it.Key, Seq: it.Seq}
	if end := int(it.ValOff) + int(it.ValLen); it.Flags&format.ItemFlagDeletion == 0 {
		out.Value = b[it.ValOff:end:end]
	}
	return out
}

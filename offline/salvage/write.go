// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
	"scoutfs/srch"
)

const (
	dirtyBlocks = 256     // the number of blocks that are written at once
	srchEntries = 1 << 20 // the most entries in a search file
	serverList  = 1024    // free blocks for the server's first commit, as after mkfs
)

// draftTag is the upper half of the seq of each block that a salvage writes for the successor of a
// super block. A second run must not take the blocks of an interrupted one for children of a lost
// parent.
func draftTag(s *format.Super) uint64 {
	return format.Hash64(fmt.Sprint(s.Hdr.Fsid, s.Seq, s.FSRoot, s.LogsRoot)) &^ (1<<32 - 1)
}

func isDraft(s *format.Super, seq uint64) bool { return seq&^(1<<32-1) == draftTag(s) }

// writer writes a new state of the volume into blocks that the old one does not need.
type writer struct {
	*survey
	tx    *btree.Tx
	fill  [2]int // bytes of a leaf and of a parent
	next  func() (format.Blkno, bool)
	pool  []format.Blkno // the blocks to allocate from, unless it is nil
	size  uint64         // blocks of the metadata device
	inUse *blockset.Set  // the metadata blocks that the new state uses
	data  *blockset.Set  // the data blocks that the new state uses
}

// spareBlocks returns the blocks that can be written without harm to the old state. The edges of
// the device follow the other free blocks. Those without an owner come late, because a person may
// still want to look at them. Those behind the end of the volume come last.
func (w *writer) spareBlocks(yield func(format.Blkno) bool) {
	first := uint64(format.FirstMetaBlkno)
	for _, pass := range []struct{ isFree, isEdge bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		for start, n := range blockset.InNeither(w.used, w.evidence, first) {
			for start, n := range w.free.Runs(start, start+n, pass.isFree) {
				for b := start; b < start+n; b++ {
					_, inner := format.InnerMeta(format.Blkno(b), 1, w.total)
					if (inner == 0) == pass.isEdge && !yield(format.Blkno(b)) {
						return
					}
				}
			}
		}
	}
	for b := w.total; b < w.inUse.Size(); b++ {
		w.size = w.inUse.Size()
		if !yield(format.Blkno(b)) {
			return
		}
	}
}

// AllocBlock implements [btree.Allocator].
func (w *writer) AllocBlock() (format.Blkno, error) {
	if len(w.pool) > 0 {
		b := w.pool[0]
		w.pool = w.pool[1:]
		return b, nil
	}
	if w.pool != nil {
		return 0, errors.New("the trees of free blocks are larger than expected")
	}
	b, ok := w.next()
	if !ok {
		return 0, fmt.Errorf("%s has too few free blocks for the new trees: make the device larger, and run the "+
			"salvage again: %w", w.dev.Name(), text.Explained(syscall.ENOSPC))
	}
	w.inUse.Add(uint64(b), 1)
	return b, nil
}

// FreeBlock implements [btree.Allocator].
func (w *writer) FreeBlock(b format.Blkno) error { return fmt.Errorf("new block %d was freed", b) }

func (w *writer) writeSome() error {
	if w.tx.Writer.DirtyBlocks() < dirtyBlocks {
		return nil
	}
	return w.tx.Writer.WriteFlush()
}

// write writes all blocks of the new state, flushes them, and returns its super block.
func (p *Plan) write() (*format.Super, error) {
	s, old := p.r.survey, p.r.super
	tag := draftTag(old)
	cache := block.NewCache(s.dev, block.CacheOptions{
		Fsid: s.fsid, Budget: 2 * dirtyBlocks << format.LargeShift,
		Seq: func() uint64 { return tag | uint64(rand.Uint32()) },
	})
	w := &writer{
		survey: s, fill: p.r.o.fill, size: s.total, data: blockset.New(old.TotalDataBlocks),
		inUse: blockset.New(uint64(s.dev.Size()) >> format.LargeShift),
	}
	w.tx = &btree.Tx{Cache: cache, Writer: cache.NewWriter(), Alloc: w}
	defer w.tx.Writer.Discard()
	next, stop := iter.Pull(w.spareBlocks)
	defer stop()
	w.next = next

	const group = format.LockGroup
	sup := &format.Super{
		Hdr: old.Hdr, ID: old.ID, FmtVers: old.FmtVers, Flags: old.Flags, UUID: old.UUID, Seq: p.r.seq + 1,
		NextIno: (p.r.nextIno + group - 1) / group * group, InodeCount: p.r.inodes,
		TotalDataBlocks: old.TotalDataBlocks, Quorum: old.Quorum, VolOpt: old.VolOpt,
	}
	if err := w.writeItems(sup, p.edits); err != nil {
		return nil, err
	}
	if err := w.writeFreeSpace(sup); err != nil {
		return nil, err
	}
	return sup, w.tx.Writer.WriteFlush()
}

// writeItems writes fs_root with the current items of all trees and the edits, and the search
// files of its xattrs.
func (w *writer) writeItems(sup *format.Super, edits []view.Item) (err error) {
	out := &sharer{builder: &builder{w: w}, old: w.leavesOf(w.main, allKeys)}
	out.leaf = out.old.next()
	var entries []format.SrchEntry
	var files []view.Item
	put := func(it view.Item) error {
		if it.Value == nil || it.Key.Zone == format.ZoneTotl && !slices.ContainsFunc(it.Value, isNonzero) {
			return nil
		}
		if it.Key.Zone == format.ZoneTotl {
			it.Value, it.Seq = bytes.Clone(it.Value), 1 // older than any difference that comes
		}
		if entries = w.note(&it, entries); len(entries) == srchEntries {
			if files, err = w.writeSrchFile(files, entries); err != nil {
				return err
			}
			entries = entries[:0]
		}
		return out.put(it)
	}
	err = w.versions(allKeys, func(it *view.Item) error {
		for ; len(edits) > 0 && !it.Key.Less(&edits[0].Key); edits = edits[1:] {
			if edits[0].Key == it.Key {
				it = &edits[0]
			} else if err := put(edits[0]); err != nil {
				return err
			}
		}
		return put(*it)
	})
	for ; len(edits) > 0 && err == nil; edits = edits[1:] {
		err = put(edits[0])
	}
	if err != nil {
		return err
	}
	if out.old.err != nil {
		return out.old.err
	}
	if err := out.giveUp(); err != nil {
		return err
	}
	if sup.FSRoot, err = out.finish(); err != nil {
		return err
	}
	if files, err = w.writeSrchFile(files, entries); err != nil {
		return err
	}
	slices.SortFunc(files, func(a, b view.Item) int { return a.Key.Compare(&b.Key) })
	sup.SrchRoot, err = w.writeTree(slices.Values(files))
	return err
}

func isNonzero(b byte) bool { return b != 0 }

// note marks the data blocks of an extent, and appends the search entry of an xattr.
func (w *writer) note(it *view.Item, entries []format.SrchEntry) []format.SrchEntry {
	switch k := &it.Key; {
	case k.Zone != format.ZoneFS:
	case k.Type == format.TypeExtent:
		if e, _ := format.Load[format.Extent](it.Value); e.Blkno != 0 {
			w.data.Add(uint64(e.Blkno), k.Third)
		}
	case k.Type == format.TypeXattr && k.Fourth == 0:
		_, name, _, _ := format.ParseXattr(it.Value)
		if tags, _ := format.ParseTags(string(name)); tags&format.TagSrch != 0 {
			return append(entries, format.SrchEntry{Hash: format.Hash64(name), Ino: format.Ino(k.First), ID: k.Third})
		}
	}
	return entries
}

// writeSrchFile writes a sorted file, and appends its item of srch_root.
func (w *writer) writeSrchFile(files []view.Item, entries []format.SrchEntry) ([]view.Item, error) {
	if len(entries) == 0 {
		return files, nil
	}
	slices.SortFunc(entries, func(a, b format.SrchEntry) int { return srch.Compare(&a, &b) })
	var f format.SrchFile
	if err := srch.AppendLog(w.tx, &f, entries); err != nil {
		return nil, err
	}
	return append(files, view.Item{Key: format.KeySrchFile(f.Blocks, f.Ref.Blkno), Value: format.Bytes(&f)}),
		w.writeSome()
}

func (w *writer) writeTree(items iter.Seq[view.Item]) (format.BtreeRoot, error) {
	b := &builder{w: w}
	for it := range items {
		if err := b.add(0, it); err != nil {
			return format.BtreeRoot{}, err
		}
	}
	return b.finish()
}

// writeExtents writes a tree of the blocks from first to before end that are not in a set.
func (w *writer) writeExtents(inUse *blockset.Set, first, end uint64) (root format.AllocRoot, err error) {
	root.Root, err = w.writeTree(func(yield func(view.Item) bool) {
		var orders []uint64
		for start, n := range inUse.Runs(first, end, false) {
			root.TotalLen += n
			if !slices.Contains(orders, format.FreeOrder(n)) {
				orders = append(orders, format.FreeOrder(n))
			}
			if !yield(view.Item{Key: format.KeyFreeBlkno(format.Blkno(start), n)}) {
				return
			}
		}
		slices.SortFunc(orders, func(a, b uint64) int { return cmp.Compare(b, a) })
		for _, order := range orders {
			for start, n := range inUse.Runs(first, end, false) {
				if format.FreeOrder(n) == order && !yield(view.Item{Key: format.KeyFreeOrder(format.Blkno(start), n)}) {
					return
				}
			}
		}
	})
	return root, err
}

// writeFreeSpace records all blocks as free that the new state does not use. The trees of free
// metadata blocks cannot take blocks from themselves, so they take them from a pool that is set
// aside first. The rest of the pool becomes the server's list.
func (w *writer) writeFreeSpace(sup *format.Super) (err error) {
	if sup.DataAlloc, err = w.writeExtents(w.data, uint64(format.FirstDataBlkno), w.data.Size()); err != nil {
		return err
	}
	first, extents := uint64(format.FirstMetaBlkno), 0
	for range w.inUse.Runs(first, w.inUse.Size(), false) {
		extents++
	}
	var pool []format.Blkno
	for len(pool) < w.poolSize(extents+len(pool)) { // each block of the pool may split an extent
		b, err := w.AllocBlock()
		if err != nil {
			return err
		}
		pool = append(pool, b)
	}
	w.pool = pool
	sup.TotalMetaBlocks = w.size
	free, middle := uint64(0), w.size
	for _, n := range w.inUse.Runs(first, w.size, false) {
		free += n
	}
	for start, n := range w.inUse.Runs(first, w.size, false) { // each tree gets one half
		if free <= 2*n {
			middle = start + free/2
			break
		}
		free -= 2 * n
	}
	if sup.MetaAlloc[0], err = w.writeExtents(w.inUse, first, middle); err != nil {
		return err
	}
	if sup.MetaAlloc[1], err = w.writeExtents(w.inUse, middle, w.size); err != nil {
		return err
	}
	w.writeList(&sup.ServerMetaAvail[0])
	return nil
}

// poolSize returns how many blocks the server's list and the trees of some free extents need.
func (w *writer) poolSize(extents int) int {
	const (
		extentBytes = 112 // the two items of an extent
		spareBlocks = 8   // for roots, and for leaves that are not full
	)
	treeBytes := 2 * extentBytes * extents // parents take less than the leaves
	return serverList + spareBlocks + treeBytes/w.fill[0]
}

var listKind = &block.Kind{Magic: format.MagicAllocList, Verify: func([]byte) error { return nil }}

// writeList makes a list of the blocks that are left in the pool.
func (w *writer) writeList(list *format.AllocList) {
	for len(w.pool) > 0 {
		b := w.tx.Writer.New(w.pool[0], listKind)
		l, _ := format.Load[format.AllocListBlock](b.Bytes())
		n := (len(w.pool) - 1) % (format.AllocListNr + 1) // the last block is the first of the list, and full
		for i, blkno := range w.pool[1:][:n] {
			l.Blknos[i] = uint64(blkno)
		}
		l.Next = list.Ref
		l.Nr = uint32(n)
		copy(b.Bytes(), format.Bytes(&l))
		*list = format.AllocList{Ref: b.Ref(), TotalNr: list.TotalNr + uint64(n), FirstNr: uint32(n)}
		b.Release()
		w.pool = w.pool[1+n:]
	}
}

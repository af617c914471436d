// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// asideBytes is about how much of the inputs one commit copies, which takes fewer than mergeRoom
// blocks.
const asideBytes = 1 << 20

// piece is the items that all inputs have in a range: the newest version of each, or the sum of
// a total.
type piece struct {
	keyRange
	items map[format.Key]btree.Item
	lost  []lostInput // blocks whose items it lacks
}

func (p *piece) add(it *btree.Item) {
	old, ok := p.items[it.Key]
	sum, isSum := format.Load[format.Totl](old.Val)
	part, isPart := format.Load[format.Totl](it.Val)
	switch {
	case it.Key.Zone == format.ZoneTotl && isSum && isPart:
		sum.Total, sum.Count = sum.Total+part.Total, sum.Count+part.Count
		p.items[it.Key] = btree.Item{Key: it.Key, Seq: max(old.Seq, it.Seq), Val: slices.Clone(format.Bytes(&sum))}
	case !ok || it.Seq > old.Seq:
		p.items[it.Key] = btree.Item{Key: it.Key, Seq: it.Seq, Flags: it.Flags, Val: slices.Clone(it.Val)}
	}
}

// gather reads the wanted items of the first part of a range.
func (b *bypass) gather(r keyRange, wanted func(*format.Key) bool) (*piece, error) {
	p := &piece{keyRange: r, items: make(map[format.Key]btree.Item)}
	for i := range b.inputs {
		left := asideBytes / len(b.inputs)
		lost, err := b.walk(&b.inputs[i].ItemRoot, p.keyRange, func(it *btree.Item) error {
			if !wanted(&it.Key) {
				return nil
			}
			p.add(it)
			if left -= format.BtreeItemSize + len(it.Val); left > 0 {
				return nil
			}
			p.end = it.Key
			return errEnough
		})
		if err != nil {
			return nil, err
		}
		p.lost = addLost(p.lost, &b.inputs[i], lost)
	}
	maps.DeleteFunc(p.items, func(k format.Key, _ btree.Item) bool { return p.end.Less(&k) })
	return p, nil
}

func anyKey(*format.Key) bool { return true }

// setAside moves the items of the inputs in r to the log tree of waiting items, and takes r out of
// the ranges of the merge. It stops if it meets damaged blocks of inputs, and returns them.
func (b *bypass) setAside(r keyRange) (lost []lostInput, err error) {
	for {
		var rng format.MergeRange
		var part keyRange
		ok := false
		err := b.update(0, func(h *store.Hold, _ *format.MergeStatus) error {
			ranges, err := mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
			for i := 0; i < len(ranges) && !ok; i++ {
				rng = ranges[i]
				part, ok = r.clip(keyRange{rng.Start, rng.End})
			}
			return err
		})
		if err != nil || !ok {
			return nil, err
		}
		p, err := b.gather(part, anyKey)
		if err != nil {
			return nil, err
		}
		if len(p.lost) == 0 {
			err = b.update(mergeRoom, func(h *store.Hold, _ *format.MergeStatus) error { return b.move(h, &rng, p) })
		}
		if err != nil || len(p.lost) > 0 {
			return p.lost, err
		}
	}
}

// move sets one piece of a range aside. Both changes are in one commit, so that a total counts
// once.
func (b *bypass) move(h *store.Hold, rng *format.MergeRange, p *piece) error {
	root := &h.Super().LogMerge
	ranges, err := mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
	if err != nil || !slices.Contains(ranges, *rng) {
		return err
	}
	// The rest of the range needs a key that no other range has. It must not start earlier, as
	// with insertRange, for that may be in the damaged block.
	taken := func(r format.MergeRange) bool {
		return format.KeyMergeRange(r.Start) == format.KeyMergeRange(p.end.Inc())
	}
	for p.end != rng.End && slices.ContainsFunc(ranges, taken) {
		p.end = p.end.Inc()
		more, err := b.gather(keyRange{p.end, p.end}, anyKey)
		if err != nil {
			return err
		}
		if p.lost = more.lost; len(p.lost) > 0 {
			return nil
		}
		maps.Copy(p.items, more.items)
	}
	e := treeEdit{h: h}
	e.remove(root, format.KeyMergeRange(rng.Start))
	if p.start != rng.Start {
		e.insertRange(root, rng.Start, p.start.Dec())
	}
	if p.end != rng.End {
		e.insertRange(root, p.end.Inc(), rng.End)
	}
	e.change(func() error { return b.putWaiting(h, p) }, nil)
	if alloc.IsBroken(e.err) {
		return e.err
	}
	b.moved = true
	return e.end()
}

// newAside returns a log tree that is no input of the running merge, with the next number of a rid.
func (b *bypass) newAside(last *format.LogTrees, rid format.Rid) format.LogTrees {
	seq := b.m.store.NextSeq()
	return format.LogTrees{
		Rid: rid, Nr: last.Nr + 1, Flags: format.LogTreesFinalized, GetTransSeq: seq, CommitTransSeq: seq,
		FinalizeSeq: seq,
	}
}

// putWaiting adds items to the log tree of waiting items that this merge has. After an error the
// tree may have some of them. That is harmless for copies, but totals would count twice, so then
// the error ends all commits.
func (b *bypass) putWaiting(h *store.Hold, p *piece) error {
	if len(p.items) == 0 {
		return nil
	}
	lt, exists, err := h.LastLogTrees(view.WaitingRid)
	if err != nil {
		return err
	}
	if !exists || lt.MergeInput(b.seq) {
		lt, exists = b.newAside(&lt, view.WaitingRid), false
	}
	if err := h.DirtyLogTrees(&lt, exists); err != nil {
		return err
	}
	b.m.damage.postpone()
	keys := slices.SortedFunc(maps.Keys(p.items), func(a, b format.Key) int { return a.Compare(&b) })
	if err := addToBloom(h, &lt.BloomRef, keys); err != nil {
		return err
	}
	totals := false
	seq, err := h.PutItems(&lt.ItemRoot, func() (*btree.Item, bool) {
		if len(keys) == 0 {
			return nil, false
		}
		it := p.items[keys[0]]
		keys, totals = keys[1:], totals || it.Key.Zone == format.ZoneTotl
		return &it, true
	})
	if err != nil && totals {
		return &alloc.BrokenError{Cause: fmt.Errorf("server: set totals aside: %w", err)}
	}
	lt.MaxItemSeq = max(lt.MaxItemSeq, seq)
	return h.StoreLogTrees(&lt, err)
}

// bloom is the bytes of a bloom block. See doc/reference/format.md#bloom-filters.
type bloom []byte

var bloomKind = &block.Kind{Magic: format.MagicBloom}

const bloomTotalOff, bloomBitsOff = 32, 40

// mayHave reports whether the bits of the lock that covers a key are set.
func (f bloom) mayHave(key *format.Key) bool {
	for _, n := range lockBits(key) {
		if f[bloomBitsOff+n/8]&(1<<(n%8)) == 0 {
			return false
		}
	}
	return true
}

func (f bloom) add(key *format.Key) {
	for _, n := range lockBits(key) {
		if at, bit := &f[bloomBitsOff+n/8], byte(1)<<(n%8); *at&bit == 0 {
			*at |= bit
			binary.LittleEndian.PutUint64(f[bloomTotalOff:], binary.LittleEndian.Uint64(f[bloomTotalOff:])+1)
		}
	}
}

func lockBits(k *format.Key) [3]uint32 {
	lock := format.Key{Zone: k.Zone}
	switch k.Zone {
	case format.ZoneFS:
		lock.First = k.First &^ (format.LockGroup - 1)
	case format.ZoneInodeIndex:
		lock.Type, lock.Second = k.Type, k.Second&^(format.LockGroup-1)
	case format.ZoneOrphan:
		lock.Type = format.TypeOrphan
	}
	return format.BloomBitNrs(&lock)
}

// addToBloom sets the bits of keys in a bloom block, which it makes if ref is null.
func addToBloom(h *store.Hold, ref *format.BlockRef, keys []format.Key) error {
	b, err := dirtyBloom(h, *ref)
	if err != nil {
		return fmt.Errorf("server: bloom block of waiting items: %w", err)
	}
	defer b.Release()
	for i := range keys {
		bloom(b.Bytes()).add(&keys[i])
	}
	*ref = b.Ref()
	return nil
}

func dirtyBloom(h *store.Hold, ref format.BlockRef) (*block.Block, error) {
	if ref.IsNull() {
		blkno, err := h.AllocBlock()
		if err != nil {
			return nil, err
		}
		return h.Writer.New(blkno, bloomKind), nil
	}
	old, err := h.Cache.Read(ref, bloomKind)
	if err != nil || h.Writer.IsDirty(old) {
		return old, err
	}
	defer old.Release()
	return alloc.CopyBlock(&h.Tx, old)
}

// readBloom copies the bloom block of a log tree. If that is damaged too, all bits are set.
func readBloom(c *block.Cache, ref format.BlockRef) (bloom, error) {
	b, err := c.Read(ref, bloomKind)
	if err == nil {
		defer b.Release()
		return slices.Clone(b.Bytes()), nil
	}
	if !unreadable(err) {
		return nil, err
	}
	f := bloom(slices.Repeat([]byte{0xff}, format.LargeSize))
	binary.LittleEndian.PutUint64(f[bloomTotalOff:], format.BloomBits)
	return f, nil
}

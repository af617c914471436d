// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
)

// versions are the items of a made-up tree.
type versions map[format.Key]Item

// tinyTrees is a device with trees whose blocks have few items, so that the trees are high. Blocks
// with equal contents are the same block, as after copy on write.
type tinyTrees struct {
	block.Device
	blocks [][]byte
	refs   map[string]format.BlockRef
	reads  int
}

func (d *tinyTrees) Do(ops []block.Op) error {
	for i := range ops {
		op := &ops[i]
		clear(op.Buf[copy(op.Buf, d.blocks[op.Off>>format.LargeShift-1]):])
		format.SetChecksum(op.Buf)
		d.reads++
	}
	return nil
}

func (d *tinyTrees) store(level int, items []Item) format.BlockRef {
	values := format.BtreeHdrSize + len(items)*format.BtreeItemSize
	b := make([]byte, values)
	for i, it := range items {
		at := format.BtreeHdrSize + i*format.BtreeItemSize
		slot := format.BtreeItem{Key: it.Key, Seq: it.Seq, ValOff: uint16(len(b)), ValLen: uint16(len(it.Value))}
		if it.Deleted {
			slot.Flags = format.ItemFlagDeletion
		}
		if i+1 < len(items) {
			slot.Node.Right = uint16(at + format.BtreeItemSize - format.AvlBase)
		}
		copy(b[at:], format.Bytes(&slot))
		b = append(b, it.Value...)
	}
	h := format.BtreeBlock{
		ItemRoot: format.BtreeHdrSize - format.AvlBase, NrItems: uint16(len(items)), Level: uint8(level),
	}
	copy(b, format.Bytes(&h))
	ref, ok := d.refs[string(b)]
	if !ok {
		ref = format.BlockRef{Blkno: format.Blkno(len(d.blocks) + 1), Seq: 1}
		d.refs[string(b)], d.blocks = ref, append(d.blocks, b)
		h.Hdr = format.BlockHeader{Magic: format.MagicBtree, Seq: 1, Blkno: ref.Blkno}
		copy(b, format.Bytes(&h))
	}
	return ref
}

// build ends a block of a level after each item whose inode is a multiple of 4 to that level
// plus 1.
func (d *tinyTrees) build(tree versions) format.BtreeRoot {
	items := slices.SortedFunc(maps.Values(tree), func(a, b Item) int { return a.Key.Compare(&b.Key) })
	for level := 0; len(items) > 0; level++ {
		var parents []Item
		var ref format.BlockRef
		for first, i := 0, 0; i < len(items); i++ {
			key := items[i].Key
			if i == len(items)-1 {
				key = format.KeyMax
			} else if key.First%(4<<(2*level)) != 0 {
				continue
			}
			ref, first = d.store(level, items[first:i+1]), i+1
			parents = append(parents, Item{Key: key, Value: slices.Clone(format.Bytes(&ref))})
		}
		if items = parents; len(items) == 1 {
			return format.BtreeRoot{Ref: ref, Height: uint8(level + 1)}
		}
	}
	return format.BtreeRoot{}
}

// forest is a made-up volume with two mounts.
type forest struct {
	dev      tinyTrees
	main     versions
	logs     [2]versions
	inputs   []versions
	unmerged Spans
	names    map[string]bool
	seq      uint64
}

func newForest() *forest {
	return &forest{
		dev:  tinyTrees{refs: map[string]format.BlockRef{}},
		main: versions{}, logs: [2]versions{{}, {}}, names: map[string]bool{},
	}
}

// toggle gives an inode its name in a directory, or removes that name.
func (f *forest) toggle(tree versions, ino, dir format.Ino) {
	f.seq++
	name := fmt.Sprint(ino, " in ", dir)
	it := Item{Key: format.KeyBackref(ino, dir, 2), Seq: f.seq, Deleted: f.names[name]}
	if it.Deleted {
		delete(f.names, name)
	} else {
		f.names[name], it.Value = true, format.AppendDirent(nil, format.DirentHdr{Ino: ino}, name)
	}
	tree[it.Key] = it
}

// mergeStep starts a log merge, merges one of its ranges, or removes one of its inputs.
func (f *forest) mergeStep(rng *rand.Rand) {
	switch {
	case len(f.inputs) == 0:
		a, b := format.KeyInode(format.Ino(2+rng.IntN(20))), format.KeyInode(format.Ino(25+rng.IntN(20)))
		f.inputs, f.logs = []versions{f.logs[0], f.logs[1]}, [2]versions{{}, {}}
		f.unmerged = Spans{{Hi: a.Dec()}, {a, b.Dec()}, {b, format.KeyMax}}
	case len(f.unmerged) == 0:
		i := rng.IntN(len(f.inputs))
		f.inputs = slices.Delete(f.inputs, i, i+1)
	default:
		i := rng.IntN(len(f.unmerged))
		for _, input := range f.inputs {
			for key, it := range input {
				if f.unmerged[i].contains(&key) && it.Seq > f.main[key].Seq {
					f.main[key] = it
				}
			}
		}
		maps.DeleteFunc(f.main, func(_ format.Key, it Item) bool { return it.Deleted })
		f.unmerged = slices.Delete(slices.Clone(f.unmerged), i, i+1)
	}
}

func (f *forest) view() *View {
	v := &View{meta: &f.dev, unmerged: f.unmerged}
	for i, tree := range append([]versions{f.main, f.logs[0], f.logs[1]}, f.inputs...) {
		if i == 0 || len(tree) > 0 {
			v.trees = append(v.trees, root{f.dev.build(tree), i > 2})
		}
	}
	return v
}

// mustLeadTo applies the comparison of two views to the names of the older one.
func (f *forest) mustLeadTo(t *testing.T, names map[string]bool, older, newer *View) {
	t.Helper()
	names = maps.Clone(names)
	err := Compare(t.Context(), older, newer, func(r *Relink) error {
		for _, n := range r.Removed {
			if !names[string(n.Name)] {
				return fmt.Errorf("%s was removed, and did not exist", n.Name)
			}
			delete(names, string(n.Name))
		}
		for _, n := range r.Added {
			if names[string(n.Name)] {
				return fmt.Errorf("%s was added, and did exist", n.Name)
			}
			names[string(n.Name)] = true
		}
		return nil
	})
	if err != nil || !maps.Equal(names, f.names) {
		t.Fatalf("%v: the comparison leads to\n%v\nwant\n%v", err, names, f.names)
	}
}

func TestCompareAtEachStepOfMerges(t *testing.T) {
	f, rng := newForest(), rand.New(rand.NewPCG(1, 0))
	views, names := []*View{f.view()}, []map[string]bool{{}}
	for range 150 {
		for range rng.IntN(4) {
			f.toggle(f.logs[rng.IntN(2)], format.Ino(2+rng.IntN(48)), format.Ino(1+rng.IntN(2)))
		}
		f.mergeStep(rng)
		now := f.view()
		for _, back := range []int{1, 2 + rng.IntN(10)} {
			i := max(len(views)-back, 0)
			f.mustLeadTo(t, names[i], views[i], now)
		}
		views, names = append(views, now), append(names, maps.Clone(f.names))
	}
}

// A tree that is 64 times as large costs only the blocks of its further levels above the change.
// The only leaf of the log tree covers all keys, which must not make the comparison read them all.
func TestCompareReadsOnlyTheChange(t *testing.T) {
	for height, want := range map[int][3]int{3: {0, 8, 12}, 6: {0, 14, 24}} {
		f := newForest()
		for ino := range format.Ino(1) << (2 * height) {
			f.toggle(f.main, 1+ino, 1)
		}
		before, names := f.view(), maps.Clone(f.names)
		var got [3]int
		for i, change := range []func(){
			func() {},
			func() { f.toggle(f.logs[0], 6, 1) },
			func() { delete(f.main, format.KeyBackref(6, 1, 2)); clear(f.logs[0]) },
		} {
			change()
			f.dev.reads = 0
			f.mustLeadTo(t, names, before, f.view())
			got[i] = f.dev.reads
		}
		if got != want || int(before.trees[0].Height) != height {
			t.Errorf("%d blocks of a tree of height %d were read, want %d", got, before.trees[0].Height, want)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := Compare(ctx, before, f.view(), nil); !errors.Is(err, context.Canceled) {
			t.Errorf("an interrupted comparison returned %v", err)
		}
	}
}

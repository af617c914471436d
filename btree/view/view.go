// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package view reads the files of a volume straight from its metadata device, mounted or not. It
// takes no lock and sends no message.
//
// A block that a written super block reaches is never changed, so each super block is a snapshot of
// all that was committed. A [View] is such a snapshot. It lasts until the volume uses one of its
// blocks again, which a reader notices for certain: a reference names a random number in the block.
//
//	View     the trees of one super block
//	Cursor   the current items of all trees in key order, and the inodes that they make up
//	Scan     all inodes, in parallel, and on to a newer super block if a block was reused
//
// The extents of a view may name data blocks that have new owners. Never read data through them.
package view

import (
	"errors"
	"fmt"

	"scoutfs/block"
	"scoutfs/format"
)

// View is the committed state of a volume at one moment. It holds nothing that must be closed, and
// many goroutines may use it at once.
type View struct {
	meta     block.Device
	super    format.Super
	trees    []root // fs_root comes first
	unmerged Spans
	inodes   uint64
}

// root is an item tree of a view.
type root struct {
	format.BtreeRoot
	merging bool // it is an input of the running log merge
}

// Newest returns the view of the super block that the device has now.
func Newest(meta block.Device) (*View, error) {
	var before format.BlockRef
	for range maxTries {
		super, err := block.ReadSuper(meta)
		if err != nil {
			return nil, err
		}
		v, bad := open(meta, super)
		switch {
		case bad == nil:
			return v, nil
		case bad.ref == before: // the volume still needs the block, so it has not reused it
			return nil, bad.damage(meta, everything)
		}
		before = bad.ref
	}
	return nil, errTooFast
}

// Open returns the view of an earlier super block of the device, such as a pinned one. The error
// matches [ErrStale] if the volume has reused a block of it.
func Open(meta block.Device, super *format.Super) (*View, error) {
	v, bad := open(meta, super)
	if bad == nil {
		return v, nil
	}
	if _, err := Newest(meta); err != nil {
		return nil, err
	}
	return nil, bad.stale()
}

func open(meta block.Device, super *format.Super) (*View, *badBlock) {
	v := &View{meta: meta, super: *super, trees: []root{{BtreeRoot: super.FSRoot}}, inodes: super.InodeCount}
	mergeSeq, bad := v.readMerge()
	if bad != nil {
		return nil, bad
	}
	return v, v.eachItem(super.LogsRoot, func(it *Item) bool {
		log, ok := format.Load[format.LogTrees](it.Value)
		v.inodes += log.InodeCountDelta
		if log.ItemRoot.Height > 0 {
			v.trees = append(v.trees, root{log.ItemRoot, log.MergeInput(mergeSeq)})
		}
		return ok
	})
}

// readMerge notes what the running log merge has still to do, and returns its number, or 0.
func (v *View) readMerge() (seq uint64, bad *badBlock) {
	var completes []format.MergeComplete
	bad = v.eachItem(v.super.LogMerge, func(it *Item) bool {
		switch it.Key.Zone {
		case format.ZoneMergeStatus:
			status, ok := format.Load[format.MergeStatus](it.Value)
			seq = status.Seq
			return ok
		case format.ZoneMergeRange:
			r, ok := format.Load[format.MergeRange](it.Value)
			v.unmerged = append(v.unmerged, Span{r.Start, r.End})
			return ok
		case format.ZoneMergeRequest:
			r, ok := format.Load[format.MergeRequest](it.Value)
			v.unmerged = append(v.unmerged, Span{r.Start, r.End})
			return ok
		case format.ZoneMergeComplete:
			c, ok := format.Load[format.MergeComplete](it.Value)
			completes = append(completes, c)
			return ok
		}
		return true
	})
	if bad != nil {
		return 0, bad
	}
	main := v.newTree(v.super.FSRoot, 1)
	for i := range completes {
		c := &completes[i]
		left, ok := Unmerged(c, func() bool {
			var top child
			top, bad = main.find(&c.Start, min(int(v.super.FSRoot.Height)-1, 1))
			return top.ref == c.Root.Ref
		})
		if bad != nil {
			return 0, bad
		}
		if ok {
			v.unmerged = append(v.unmerged, left)
		}
	}
	return seq, nil
}

// eachItem reads one of the server's trees. fn reports whether it understands the item.
func (v *View) eachItem(r format.BtreeRoot, fn func(*Item) bool) *badBlock {
	t := v.newTree(r, 1)
	defer t.close()
	var it Item
	for more := t.seek(&format.Key{}, &it); more; more = t.Advance(&it) {
		if it.bad != nil {
			return it.bad
		}
		if !it.Deleted && !fn(&it) {
			return &badBlock{t.leaves[0].child, fmt.Errorf("item %v is too short", it.Key)}
		}
	}
	return nil
}

// Super returns the super block of the view. The caller must not change it.
func (v *View) Super() *format.Super { return &v.super }

// Inodes returns how many inodes the view has.
func (v *View) Inodes() uint64 { return v.inodes }

// Newest returns the view that the volume has now.
func (v *View) Newest() (*View, error) {
	next, err := Newest(v.meta)
	if err == nil && next.super.Hdr.Fsid != v.super.Hdr.Fsid {
		return nil, errors.New(v.meta.Name() + " has another volume now: repeat the command")
	}
	return next, err
}

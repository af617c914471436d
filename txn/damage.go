// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"slices"
	"sync"

	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// maxDamaged is how many damaged blocks an engine remembers.
const maxDamaged = 64

// damagedBlocks are the blocks that have made reads of items fail.
type damagedBlocks struct {
	mu   sync.Mutex
	list []damagedBlock // guarded by mu
}

type damagedBlock struct {
	view.DamagedBlock
	start, end format.Key
}

// DamagedBlocks returns the blocks that have made reads of items fail. It does not block.
func (e *Engine) DamagedBlocks() (list []view.DamagedBlock) {
	e.damaged.mu.Lock()
	defer e.damaged.mu.Unlock()
	for _, b := range e.damaged.list {
		list = append(list, b.DamagedBlock)
	}
	return list
}

// explains reports whether a failed read of a key needs no search.
func (d *damagedBlocks) explains(key *format.Key) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.list) >= maxDamaged ||
		slices.ContainsFunc(d.list, func(b damagedBlock) bool { return !key.Less(&b.start) && !b.end.Less(key) })
}

func (d *damagedBlocks) add(found []damagedBlock) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range found {
		if !slices.Contains(d.list, b) {
			d.list = append(d.list, b)
		}
	}
}

// findDamage looks for the blocks that have made the read of a key fail, so that health can name
// them. It records none if the whole device fails, or if the blocks may have been reused.
func (e *Engine) findDamage(ctx context.Context, s *snapshot, lockStart, key *format.Key) {
	if e.damaged.explains(key) {
		return
	}
	if _, err := e.o.Cache.ReadSuper(); err != nil {
		return
	}
	logs, _ := e.matching(s, lockStart) // if the bloom blocks are unreadable, fs_root is still searched
	var found []damagedBlock
	for i, t := range append([]logTree{{root: s.roots.FSRoot}}, logs...) {
		_ = btree.WalkAround(e.o.Cache, &t.root, key, key, func(*btree.Item) error { return nil },
			func(l btree.Lost) error {
				found = append(found, damagedBlock{view.DescribeDamage(&l, i > 0), l.Start, l.End})
				return nil
			})
	}
	if len(found) == 0 {
		return
	}
	now, err := e.o.Service.GetRoots(ctx)
	if err == nil && now.FSRoot == s.roots.FSRoot && now.LogsRoot == s.roots.LogsRoot {
		e.damaged.add(found)
	}
}

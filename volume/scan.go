// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/btree"
	"scoutfs/format"
)

// scanLoop scans for orphans every orphan_scan_delay_ms, 20 percent more or less.
func (v *Volume) scanLoop(ctx context.Context) {
	for {
		v.timestamp() // advances atimes.now for reads, which do not look at the clock
		d := v.tun.OrphanScanDelay.Load()
		if d <= 0 {
			d = int64(format.DefaultOrphanScanDelayMS * time.Millisecond)
		}
		t := time.NewTimer(time.Duration(d - d/5 + rand.Int64N(2*d/5+1)))
		select {
		case <-t.C:
		case <-v.orphans.resched:
			t.Stop()
			continue
		case <-ctx.Done():
			t.Stop()
			return
		}
		if err := v.ScanOrphans(ctx); err != nil && ctx.Err() == nil {
			v.log.Warn("volume: scan for orphans failed: if it repeats, unmount everywhere and run scoutfs check",
				"error", err)
		}
	}
}

// RescheduleScan makes a changed Tunables.OrphanScanDelay count from now.
func (v *Volume) RescheduleScan() { syncs.Wake(v.orphans.resched) }

// ScanOrphans deletes inodes without a link that no mount uses: those that a
// crash left, and those that were in use elsewhere when their last name went.
// It finds orphan items in the merged tree and in finalized log trees, so also
// those of mounts that died and were reclaimed; items in log trees that living mounts
// still write are theirs to delete, and they remember them. Several mounts may scan at the
// same time: each leaves out the lock groups that another one deletes in.
// See doc/reference/semantics.md#deletion.
func (v *Volume) ScanOrphans(ctx context.Context) error {
	v.m.OrphanScan.Add(1)
	s := orphanScan{
		v: v, c: &Caller{Cancel: ctx.Done()}, from: format.KeyOrphan(0),
		items: make(map[format.Ino]orphanItem), gone: make(map[format.Ino]struct{}),
	}
	err := s.run()
	switch {
	case err != nil:
		v.m.OrphanScanError.Add(1)
	case !s.found:
		v.m.OrphanScanEmpty.Add(1)
	}
	return err
}

// scanBatch is about how many orphans a scan has in memory at once.
const scanBatch = 4096

// orphanScan is one pass over all orphans, in the order of their numbers.
type orphanScan struct {
	v     *Volume
	c     *Caller
	found bool
	fail  error                   // why an inode could not be deleted
	gone  map[format.Ino]struct{} // inodes of the batch that other mounts had deleted

	// A batch: what the trees say of the orphan items from..to.
	from, to format.Key
	items    map[format.Ino]orphanItem
}

// orphanItem is the newest item with an orphan's key.
type orphanItem struct {
	seq     uint64
	deleted bool
}

func (s *orphanScan) run() error {
	for later := s.v.orphans.postponed(); len(later) > 0; {
		used, rest, err := s.delete(later)
		s.v.orphans.postpone(used...)
		if err != nil {
			s.v.orphans.postpone(rest...)
			return err
		}
		later = rest
	}
	for end := format.KeyOrphan(format.Ino(format.MaxKeyU64)); ; {
		if err := s.v.readCommitted(s.c, s.read); err != nil {
			return err
		}
		_, rest, err := s.delete(s.orphans())
		switch {
		case err != nil:
			return err
		case len(rest) > 0: // what is left of them is in newer trees
		case s.to == end:
			return s.fail
		default:
			s.from = s.to.Inc()
			clear(s.gone)
		}
	}
}

// delete deletes those of inos that are not in use, and returns those that are. It stops after a
// lock group where another mount was faster, and returns the rest.
func (s *orphanScan) delete(inos []format.Ino) (used, rest []format.Ino, err error) {
	s.found = s.found || len(inos) > 0
	left := len(inos)
	for run := range groups(inos) {
		bits, err := s.v.service.OpenInoMap(s.c, group(run[0]))
		if err != nil {
			return used, inos[len(inos)-left:], err
		}
		left -= len(run)
		s.v.m.OrphanScanItem.Add(int64(len(run)))
		var try []format.Ino
		for _, ino := range run {
			switch {
			case s.v.refs.Used(ino):
				s.v.m.OrphanScanCached.Add(1)
				used = append(used, ino)
			case hasBit(&bits, ino):
				s.v.m.OrphanScanOmapSet.Add(1)
				used = append(used, ino)
			default:
				try = append(try, ino)
			}
		}
		s.v.m.OrphanScanAttempts.Add(int64(len(try)))
		late := false
		s.v.deleteGroup(s.c, try, func(ino format.Ino, err error) {
			switch err {
			case nil:
			case errGone:
				_, again := s.gone[ino] // then it is an orphan item without an inode
				s.gone[ino] = struct{}{}
				late = late || !again
			case syscall.EAGAIN, errElsewhere:
				used = append(used, ino)
			default:
				used = append(used, ino)
				s.fail = err
			}
		})
		if s.c.Err() != nil || late {
			return used, inos[len(inos)-left:], s.c.Err()
		}
	}
	return used, nil, nil
}

// readCommitted runs fn with the current roots, again with newer ones when
// blocks turn out to be stale. EIO if the same roots are stale twice.
// See doc/reference/format.md#block-references.
func (v *Volume) readCommitted(c *Caller, fn func(r *format.NetRoots) error) error {
	var prev format.NetRoots
	for {
		r, err := v.service.GetRoots(c)
		if err != nil {
			return err
		}
		err = fn(&r)
		if !isStale(err) {
			return err
		}
		if r == prev {
			return errors.Join(syscall.EIO, err)
		}
		prev = r
	}
}

func isStale(err error) bool {
	var stale *format.StaleError
	return errors.As(err, &stale)
}

// read makes a batch of the orphan items from s.from on. It sets s.to.
func (s *orphanScan) read(r *format.NetRoots) error {
	clear(s.items)
	s.to = format.KeyOrphan(format.Ino(format.MaxKeyU64))
	trees, err := s.v.logTrees(&r.LogsRoot)
	if err != nil {
		return err
	}
	room := max(scanBatch/(len(trees)+1), 16)
	if err := s.collect(&r.FSRoot, room); err != nil {
		return err
	}
	for i := range trees {
		if trees[i].Flags&format.LogTreesFinalized != 0 {
			if err := s.collect(&trees[i].ItemRoot, room); err != nil {
				return err
			}
		}
	}
	for i := range trees {
		if trees[i].Flags&format.LogTreesFinalized == 0 {
			if err := s.collect(&trees[i].ItemRoot, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// collect notes the orphan items of a tree. Up to room of them may be new; the batch ends
// before the next one. With no room only those count that are known from other trees.
func (s *orphanScan) collect(root *format.BtreeRoot, room int) error {
	left := room
	err := btree.Walk(s.v.cache, root, &s.from, &s.to, func(it *btree.Item) error {
		old, known := s.items[format.Ino(it.Key.Second)]
		switch {
		case known && it.Seq <= old.seq, !known && room == 0:
			return nil
		case !known && left == 0:
			s.to = it.Key.Dec()
			return errStop
		case !known:
			left--
		}
		s.items[format.Ino(it.Key.Second)] = orphanItem{it.Seq, it.Deletion()}
		return nil
	})
	if err == errStop {
		err = nil
	}
	return err
}

// orphans returns the inodes of the batch whose orphan items are not deleted, ascending, but
// from any of them on and then those before it: so that mounts that scan at the same time do not
// follow each other from lock to lock.
func (s *orphanScan) orphans() (inos []format.Ino) {
	for ino, it := range s.items {
		if !it.deleted && uint64(ino) <= s.to.Second {
			inos = append(inos, ino)
		}
	}
	if len(inos) == 0 {
		return nil
	}
	slices.Sort(inos)
	at := rand.IntN(len(inos))
	return append(inos[at:], inos[:at]...)
}

// logTrees reads all log trees items.
func (v *Volume) logTrees(root *format.BtreeRoot) (trees []format.LogTrees, err error) {
	from := format.Key{Zone: format.ZoneLogTrees}
	to := format.KeyMax
	to.Zone = format.ZoneLogTrees
	err = btree.Walk(v.cache, root, &from, &to, func(it *btree.Item) error {
		lt, ok := format.Load[format.LogTrees](it.Val)
		if !ok {
			return corrupt("log trees item %v of %d bytes", it.Key, len(it.Val))
		}
		trees = append(trees, lt)
		return nil
	})
	return trees, err
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// An archive releases the files that were not read for the longest time, so all mounts have to
// learn of a read. Storing its time needs W, which makes the other mounts drop their caches of the
// whole group. So times are stored in batches, only for regular files, and only if the stored time
// is much older. See doc/reference/semantics.md#time-of-last-access.

const (
	// atimeSlack is by how many seconds the stored time may be behind. It keeps the readers of new
	// files from taking the lock away from their writer and from each other.
	atimeSlack = 5 * 60
	// atimeInterval is the pause between two batches of the background.
	atimeInterval = time.Minute
	// atimeBatch is how many pending times start a batch early, so that the table does not
	// overflow.
	atimeBatch = maxAtimes * atimeShards / 8
	// maxAtimeWait bounds StoreAtimes: a mount that has died keeps its locks until it is fenced.
	maxAtimeWait = 10 * time.Second
)

// isWorthStoring reports whether the item's time is behind by more than atimeSlack.
func (e atime) isWorthStoring() bool { return int64(e.at.Sec)-atimeSlack > int64(e.item.Sec) }

// pendingAtime is a time of last access that has to be stored.
type pendingAtime struct {
	ino format.Ino
	atime
}

// listPending returns the times that have to be stored, by lock group.
func (a *atimes) listPending() map[uint64][]pendingAtime {
	if a.pending.Load() == 0 {
		return nil
	}
	groups := make(map[uint64][]pendingAtime)
	for i := range a.shards {
		s := &a.shards[i]
		s.mu.Lock()
		for _, ino := range slices.Sorted(maps.Keys(s.pending)) {
			groups[group(ino)] = append(groups[group(ino)], pendingAtime{ino, s.m[ino]})
		}
		s.mu.Unlock()
	}
	return groups
}

// settle notes that p need not be stored any more, unless a later read has replaced it. The entry
// stays in the table, since a call may have read the old item just now.
func (a *atimes) settle(p pendingAtime) {
	s := a.shard(p.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m[p.ino] == p.atime {
		a.setPendingLocked(s, p.ino, false)
	}
}

// StoreAtimes puts the times of earlier reads of files into the open transaction, so that other
// mounts see them. It leaves to the background what it cannot store within 10 s, before ctx is
// done, or while metadata is low.
func (v *Volume) StoreAtimes(ctx context.Context) {
	groups := v.atimes.listPending()
	if len(groups) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxAtimeWait)
	defer cancel()
	for _, grp := range slices.Sorted(maps.Keys(groups)) {
		v.storeAtimes(ctx, groups[grp])
	}
}

// atimeLoop stores times of last access in the background.
func (v *Volume) atimeLoop(ctx context.Context) {
	tick := time.NewTicker(atimeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-v.atimes.many:
		}
		v.timestamp() // on a mount that only reads, nothing else advances atimes.now
		groups := v.atimes.listPending()
		for _, grp := range slices.Sorted(maps.Keys(groups)) {
			v.work.Enter(ctx.Done())
			v.storeAtimes(ctx, groups[grp])
			v.work.Leave()
		}
	}
}

// storeAtimes stores times of one lock group. After an error the rest stays pending.
func (v *Volume) storeAtimes(ctx context.Context, list []pendingAtime) {
	if ctx.Err() != nil || v.engine.MetadataLow() {
		return
	}
	o := v.start(&Caller{Cancel: ctx.Done()})
	defer o.end()
	if err := o.storeAtimes(list); err != nil {
		v.log.Debug("volume: times of last access are stored later", "group", group(list[0].ino), "err", err)
	}
}

func (o *op) storeAtimes(list []pendingAtime) error {
	locked := lock.InodeGroup(list[0].ino)
	list, err := o.unstoredAtimes(locked, list)
	if err != nil || len(list) == 0 {
		return err
	}
	lk, err := o.acquire(locked, format.LockWrite)
	if err != nil {
		return err
	}
	defer func() { lk.IgnoreChanges(o.dirty) }()
	for _, p := range list {
		o.ninodes = 0
		s := &o.inodes[o.addInode(p.ino)]
		s.lk = lk
		err := o.changeItems(txn.Allocating, func() error { return o.writeAtime(s) })
		if err != nil && err != syscall.ESTALE {
			return err
		}
		o.v.atimes.settle(p)
	}
	return nil
}

// unstoredAtimes returns the times that still have to be stored, and settles the others. It needs
// only R: of several mounts that have read a file, only the first one takes W.
func (o *op) unstoredAtimes(locked lock.Range, list []pendingAtime) (left []pendingAtime, err error) {
	lk, err := o.acquire(locked, format.LockRead)
	if err != nil {
		return nil, err
	}
	defer o.unlock()
	for _, p := range list {
		var in format.Inode
		switch err := o.readInode(lk, p.ino, &in); {
		case err == nil && isReg(&in) && in.Nlink > 0 && in.Atime == p.item:
			left = append(left, p)
		case err == nil || err == syscall.ESTALE:
			o.v.atimes.settle(p)
		default:
			return nil, err
		}
	}
	return left, nil
}

// writeAtime stores the time of last access of s and nothing else. meta_seq stays, or programs that
// follow its index would examine each file that was read.
func (o *op) writeAtime(s *inodeEdit) error {
	if s.in.Atime = o.v.atimes.get(s.ino, s.in.Atime); s.in.Atime == s.old.Atime {
		return nil
	}
	key := format.KeyInode(s.ino)
	return o.tx.Update(s.lk, &key, format.Bytes(&s.in)[:format.InodeSize(o.v.vers)])
}

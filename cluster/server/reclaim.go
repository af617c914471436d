// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/text"
	"scoutfs/btree"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// reclaimLoop takes back what fenced mounts had. See doc/reference/protocol.md#reclaim.
func (s *Server) reclaimLoop() {
	tick := time.NewTicker(reclaimPoll)
	defer tick.Stop()
	if err := s.reclaimOrphans(); err != nil {
		s.fail(fmt.Errorf("server: reclaim log trees without a mount: %w", err))
		return
	}
	for {
		changed := s.o.Fences.Changed()
		for s.reclaimNext() {
		}
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

// reclaimNext reclaims the mount of one answered request. It returns false if
// there is none, or if the server has to stop.
func (s *Server) reclaimNext() bool {
	for _, r := range s.o.Fences.List() {
		if s.ctx.Err() != nil {
			return false
		}
		if s.givesUp(r) {
			s.fail(fmt.Errorf("server: mount %s could not be fenced (%s)", text.Hex16(r.Rid), r.Reason))
			return false
		}
		if !r.Fenced {
			continue
		}
		s.disconnect(r.Rid)
		if err := s.reclaim(s.ctx, r.Rid); err != nil {
			s.fail(fmt.Errorf("server: reclaim of fenced mount %s: %w", text.Hex16(r.Rid), err))
			return false
		}
		s.o.Log.Info("mount is reclaimed", "rid", text.Hex16(r.Rid))
		s.carryOut(s.members.eventOf(r.Rid, (*membership.Table).Reclaimed))
		return true
	}
	return false
}

// reclaimOrphans reclaims open log trees of mounts that have no item: an
// earlier server was interrupted after it had removed that.
func (s *Server) reclaimOrphans() error {
	open := make(map[format.Rid]bool)
	s.store.Lock()
	err := store.WalkLogTrees(s.cache, &s.store.Super().LogsRoot, func(lt *format.LogTrees) error {
		if _, ok := s.mounted[lt.Rid]; !ok {
			open[lt.Rid] = lt.Flags&format.LogTreesFinalized == 0 // the last of a rid counts
		}
		return nil
	})
	s.store.Unlock()
	if err != nil {
		return err
	}
	for _, rid := range slices.Sorted(maps.Keys(open)) {
		if !open[rid] {
			continue
		}
		s.o.Log.Warn("orphan log tree belongs to no mount: the server reclaims it, no action is needed",
			"rid", text.Hex16(rid))
		if err := s.reclaim(s.ctx, rid); err != nil {
			return err
		}
	}
	return nil
}

// reclaim takes back everything that mounts had, which write nothing any more.
// It can be repeated, also by another server. Their items are removed in one
// commit, so that mounts that may only leave together do.
//
// Locks go last: a commit that a mount sent before it died may still be under way.
// A mount that got its locks earlier would not see what that changes.
func (s *Server) reclaim(ctx context.Context, rids ...format.Rid) error {
	open := rids
	if s.o.SkipFinalize() {
		open = rids[1:]
	}
	if err := s.intents.replay(ctx, rids); err != nil {
		return err
	}
	err := s.store.UpdateUntil(ctx, func(h *store.Hold) (bool, error) { return s.reclaimLocked(h, open, rids) })
	if err != nil {
		return err
	}
	for _, rid := range rids {
		s.opens.remove(rid)
		s.locks.remove(rid)
		s.fileLocks.remove(rid)
		s.pins.remove(rid)
		s.space.transactionOpened(rid, 0)
	}
	return nil
}

// takeBack is the part of reclaim for mounts that write nothing any more but have to wait
// until they may leave: no other mount should have to wait for them meanwhile.
func (s *Server) takeBack(ctx context.Context, rids []format.Rid) error {
	if len(rids) == 0 {
		return nil
	}
	if err := s.intents.replay(ctx, rids); err != nil {
		return err
	}
	err := s.store.UpdateUntil(ctx, func(h *store.Hold) (bool, error) { return s.takeBackLocked(h, rids, rids) })
	for _, rid := range rids {
		s.space.transactionOpened(rid, 0)
	}
	return err
}

// reclaimLocked does a hold's worth. open are those of rids whose log trees are
// to be final. done is false if it must be repeated after a commit.
func (s *Server) reclaimLocked(h *store.Hold, open, rids []format.Rid) (done bool, err error) {
	if done, err = s.takeBackLocked(h, open, rids); err != nil || !done {
		return false, err
	}
	for _, rid := range rids {
		key := format.KeyMountedClient(rid)
		if err := h.Delete(&h.Super().MountedClients, &key); err != nil && !errors.Is(err, btree.ErrNotFound) {
			return false, fmt.Errorf("server: mounted client %s: %w", text.Hex16(rid), err)
		}
		s.deleteMountedLocked(rid)
		s.intents.forgetLocked(h, rid)
	}
	return true, nil
}

// takeBackLocked does all of it that comes before the mounts' items are removed.
func (s *Server) takeBackLocked(h *store.Hold, open, rids []format.Rid) (done bool, err error) {
	for _, rid := range open {
		if done, err = s.logs.finalize(h, rid); err != nil || !done {
			return false, err
		}
	}
	for _, rid := range rids {
		if err := s.compact.release(h, rid); err != nil {
			return false, err
		}
		if done, err = cancelMerges(h, rid); err != nil || !done {
			return false, err
		}
	}
	return true, nil
}

// undone returns cause if taking a change back succeeded, otherwise that the trees
// are broken.
func undone(cause, undo error) error {
	if undo != nil {
		return &alloc.BrokenError{Cause: cause, Undo: undo}
	}
	return cause
}

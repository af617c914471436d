// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/stats"
	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// The server discards free data blocks itself, one window at a time, and hands out no block of the
// window meanwhile. That needs no record on the device: the next server starts only when all I/O of
// this one has finished, or when its host is fenced. See doc/reference/protocol.md#trimming.
const (
	trimTime   = time.Second            // a request of this age starts no further discard
	trimRemind = 500 * time.Millisecond // the pause between two SYNC_LOG_TREES for the same window
	trimGrace  = 200 * time.Millisecond // how long mounts get to return blocks while another one waits for space
)

// trimmer serves TRIM.
type trimmer struct {
	store *store.Store
	space *space
	data  block.Device
	rare  *stats.RateLog

	turn      chan struct{}         // a semaphore that a running request holds; it guards the fields below
	committed bool                  // this server has written a super block
	silent    map[format.Rid]uint64 // the open transaction of mounts that did not commit when asked
}

func (s *Server) handleTrim(ctx context.Context, _ format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
	r, err := messages.DecodeTrim[messages.TrimRequest](req)
	if err != nil {
		reply(nil, err)
		return
	}
	a, err := s.trim.serve(ctx, r)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		a.Unsupported, err = true, nil
	}
	if err != nil {
		reply(nil, err)
		return
	}
	reply(messages.EncodeTrim(a), nil)
}

// serve discards the free blocks of one window.
func (t *trimmer) serve(ctx context.Context, r messages.TrimRequest) (a messages.TrimAnswer, err error) {
	dev, ok := t.data.(messages.TrimDevice)
	if !ok {
		return a, syscall.EOPNOTSUPP
	}
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return a, errStopped
	}
	w, next, err := t.open(ctx, r)
	if err != nil || w == nil {
		return messages.TrimAnswer{Next: next}, err
	}
	defer t.close(w)
	t.collect(ctx, w)
	if ctx.Err() != nil {
		return a, errStopped
	}
	free, err := t.unassigned(ctx, w)
	if err != nil {
		return a, err
	}
	a.Next = w.End
	began := time.Now()
	for i, piece := range messages.TrimPieces(free) {
		if i > 0 && (w.isWanted() || time.Since(began) >= trimTime) || !t.beginPiece(w, piece) {
			return a, nil
		}
		if err := t.discard(ctx, dev, piece); err != nil {
			return a, err
		}
		a.Next, a.Blocks = piece.Start, a.Blocks+piece.Len()
	}
	a.Next = w.Start
	return a, nil
}

// open chooses the window and stops handing its blocks out. Without anything to discard it returns
// no window, and where the next request continues.
func (t *trimmer) open(ctx context.Context, r messages.TrimRequest) (w *trimWindow, next format.Blkno, err error) {
	sp := t.space
	timeout := time.After(sp.timeout)
	t.store.Lock()
	defer t.store.Unlock()
	for sp.needy > 0 && err == nil {
		t.store.Unlock()
		err = sp.waitForSpace(ctx, sp.served, timeout)
		t.store.Lock()
	}
	if err != nil && !errors.Is(err, alloc.ErrNoSpace) {
		return nil, 0, err
	}
	sup := t.store.Super()
	if uint64(r.Start) >= sup.TotalDataBlocks {
		return nil, 0, fmt.Errorf("server: trim from block %d of %d: %w", r.Start, sup.TotalDataBlocks, syscall.EINVAL)
	}
	r.End = max(r.Start, min(r.End, format.Blkno(sup.TotalDataBlocks)))
	roots, mounts, err := t.treesLocked(sup)
	if err != nil {
		return nil, 0, err
	}
	for i := range mounts {
		roots = append(roots, mounts[i].DataAvail)
	}
	plan, err := messages.PlanTrim(t.store.Cache(), roots, r)
	if err != nil || len(plan.Runs) == 0 || sp.needy > 0 { // these mounts are about to use what is free
		return nil, plan.Start, err
	}
	w = newTrimWindow(plan)
	for i := range mounts {
		lt := &mounts[i]
		parts, err := messages.FreeWithin(t.store.Cache(), w.Runs, lt.DataAvail)
		if err != nil {
			return nil, 0, err
		}
		if _, ok := sp.mounted[lt.Rid]; ok && len(parts) > 0 && t.silent[lt.Rid] != lt.GetTransSeq {
			w.pending[lt.Rid] = lt.GetTransSeq
		}
	}
	sp.window = w
	return w, 0, nil
}

// treesLocked returns the trees of free data blocks from which no mount allocates, and the log
// trees whose mounts have blocks to allocate.
func (t *trimmer) treesLocked(sup *format.Super) (unassigned []format.AllocRoot, mounts []format.LogTrees, err error) {
	unassigned = append(unassigned, sup.DataAlloc)
	err = store.WalkLogTrees(t.store.Cache(), &sup.LogsRoot, func(lt *format.LogTrees) error {
		if lt.DataFreed.TotalLen > 0 {
			unassigned = append(unassigned, lt.DataFreed)
		}
		if lt.DataAvail.TotalLen > 0 {
			mounts = append(mounts, *lt)
		}
		return nil
	})
	return unassigned, mounts, err
}

func (t *trimmer) close(w *trimWindow) {
	t.store.Lock()
	defer t.store.Unlock()
	t.space.window = nil
	close(w.closed)
}

// collect asks the mounts that have blocks of the window to commit, and waits until they have
// returned the blocks. A mount that does not answer keeps its blocks, which are not discarded.
func (t *trimmer) collect(ctx context.Context, w *trimWindow) {
	pending := func() map[format.Rid]uint64 {
		t.store.Lock()
		defer t.store.Unlock()
		return maps.Clone(w.pending)
	}
	defer func() {
		t.store.Lock()
		defer t.store.Unlock()
		clear(w.pending)
	}()
	timeout, remind, wanted := time.After(t.space.timeout), time.After(0), w.wanted
	var grace <-chan time.Time
	for rids := pending(); len(rids) > 0; rids = pending() {
		select {
		case <-remind:
			for _, rid := range slices.Sorted(maps.Keys(rids)) {
				_ = t.space.askCommit(rid) // the timeout covers a mount that cannot be asked
			}
			remind = time.After(trimRemind)
		case <-w.returned:
		case <-wanted:
			wanted, grace = nil, time.After(trimGrace)
		case <-grace:
			return
		case <-timeout:
			for rid, seq := range pending() {
				t.silent[rid] = seq
				t.rare.Warn("trim", "mount does not commit, so fstrim skips the free space that it holds: "+
					"see scoutfs health, and run fstrim again later", "rid", text.Hex16(rid))
			}
			return
		case <-ctx.Done():
			return
		}
	}
}

// unassigned returns the blocks of the window that no mount can have after any crash: they are free
// in a durable super block that has all that was handed out before the window was opened.
func (t *trimmer) unassigned(ctx context.Context, w *trimWindow) ([]messages.Extent, error) {
	t.store.Lock()
	now, written := t.store.Super(), t.store.Written()
	same := now.DataAlloc == written.DataAlloc && now.LogsRoot == written.LogsRoot
	t.store.Unlock()
	if !same || !t.committed { // the last leader may not have flushed its super block
		if err := t.store.Update(ctx, func(*store.Hold) error { return nil }); err != nil {
			return nil, err
		}
		t.committed = true
	}
	t.store.Lock()
	defer t.store.Unlock()
	roots, _, err := t.treesLocked(t.store.Written())
	if err != nil {
		return nil, err
	}
	return messages.FreeWithin(t.store.Cache(), w.Runs, roots...)
}

// beginPiece notes the next discard. It returns false if the window's blocks were given up.
func (t *trimmer) beginPiece(w *trimWindow, piece messages.Extent) bool {
	t.store.Lock()
	defer t.store.Unlock()
	if !w.cut {
		w.piece = piece
	}
	return !w.cut
}

// discard discards a piece if this server may still write.
func (t *trimmer) discard(ctx context.Context, dev messages.TrimDevice, piece messages.Extent) error {
	if err := t.store.MayWrite(); err != nil {
		// A commit stops this server, so that the next one gets the request.
		_ = t.store.Update(ctx, func(*store.Hold) error { return nil })
		return err
	}
	if t.space.ctx.Err() != nil {
		return errStopped
	}
	err := dev.Trim(int64(piece.Start)<<format.SmallShift, int64(piece.Len())<<format.SmallShift)
	if err != nil && !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, block.ErrShut) {
		t.rare.Error("discard", "fstrim fails because a discard has failed: check the data device (dmesg, "+
			"multipath -ll)", "err", err)
	}
	return err
}

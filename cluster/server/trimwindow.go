// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// returnReserve is how many blocks of a hold are left when a mount stops returning extents.
const returnReserve = 50

// trimWindow is the blocks that a TRIM request works on, as the mounts' transactions meet them.
// The fields below the channels are guarded by the store.
type trimWindow struct {
	messages.TrimWindow
	returned chan struct{} // signals that pending has shrunk; capacity 1
	wanted   chan struct{} // closed when a mount waits for data blocks
	closed   chan struct{} // closed when the blocks are handed out again

	pending map[format.Rid]uint64 // mounts that have to return blocks, with their last transaction
	piece   messages.Extent       // the blocks of the last discard that has begun
	cut     bool                  // all blocks but those of piece are given up
}

func newTrimWindow(plan messages.TrimWindow) *trimWindow {
	return &trimWindow{
		TrimWindow: plan, returned: make(chan struct{}, 1), wanted: make(chan struct{}), closed: make(chan struct{}),
		pending: make(map[format.Rid]uint64),
	}
}

func (w *trimWindow) isWanted() bool {
	select {
	case <-w.wanted:
		return true
	default:
		return false
	}
}

// withheld returns the blocks that no mount may get. w may be nil.
func (w *trimWindow) withheld() messages.Extent {
	switch {
	case w == nil:
		return messages.Extent{}
	case w.cut:
		return w.piece
	}
	return w.Extent
}

// waitsFor reports whether a mount has to return blocks. w may be nil.
func (w *trimWindow) waitsFor(rid format.Rid) bool {
	if w == nil {
		return false
	}
	_, ok := w.pending[rid]
	return ok
}

// release stops waiting for a mount. w may be nil.
func (w *trimWindow) release(rid format.Rid) {
	if w.waitsFor(rid) {
		delete(w.pending, rid)
		syncs.Wake(w.returned)
	}
}

// takeBack moves the blocks of the window from a mount that is opening a transaction to the volume.
// done is false if the hold did not suffice. w may be nil.
func (w *trimWindow) takeBack(h *store.Hold, lt *format.LogTrees) (done bool, err error) {
	if !w.waitsFor(lt.Rid) {
		return true, nil
	}
	parts, err := messages.FreeWithin(h.Cache, w.Runs, lt.DataAvail)
	if err != nil {
		return false, err
	}
	free := &h.Super().DataAlloc
	for _, x := range parts {
		if h.Least() < 2*alloc.ExtentCost(&lt.DataAvail)+alloc.ExtentCost(free)+returnReserve {
			return false, nil
		}
		if err := alloc.RemoveExtent(&h.Tx, &lt.DataAvail, x.Start, x.Len()); err != nil {
			return false, err
		}
		if err := alloc.InsertExtent(&h.Tx, free, x.Start, x.Len()); err != nil {
			return false, undone(err, alloc.InsertExtent(&h.Tx, &lt.DataAvail, x.Start, x.Len()))
		}
	}
	w.release(lt.Rid)
	return true, nil
}

// pauseTrim is for a mount that lacks data blocks. It waits until a window's blocks can be handed
// out, and no other window is opened before resume is called. If a discard takes longer than the
// sharing timeout, only its own blocks stay withheld.
func (sp *space) pauseTrim(ctx context.Context) (resume func()) {
	sp.store.Lock()
	defer sp.store.Unlock()
	sp.needy++
	if w := sp.window; w != nil && !w.cut {
		if !w.isWanted() {
			close(w.wanted)
		}
		sp.store.Unlock()
		err := sp.waitForSpace(ctx, w.closed, time.After(sp.timeout))
		sp.store.Lock()
		if errors.Is(err, alloc.ErrNoSpace) {
			w.cut = true
			clear(w.pending)
		}
	}
	return func() {
		sp.store.Lock()
		defer sp.store.Unlock()
		sp.needy--
		syncs.Wake(sp.served)
	}
}

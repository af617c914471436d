// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Free space is assigned ahead, so that a mount can have much of it while another one finds
// none. The GET_LOG_TREES of that one asks the others to commit. Each of them donates half of
// its free blocks when it opens its next transaction, and returns what it has freed. The
// request takes the blocks as they arrive, and ends when all mounts have opened a transaction.
// See doc/reference/protocol.md#space-sharing.
const (
	shareWait = 5 * time.Second // the default wait for other mounts, which may have much to commit
	// After a request that found no space, the next one waits shareBackoff times as long as
	// that took, but not longer than maxShareBackoff: a full volume must cost the other mounts
	// little.
	shareBackoff    = 4
	maxShareBackoff = 200 * time.Millisecond
	// shareLeast is how many blocks are not worth being shared.
	shareLeast = 2 * openLeast
	// A mount with fewer than shareFew data blocks requests some, and waits until it has
	// shareEnough.
	shareFew    = 512
	shareEnough = 65536
)

// spaceRequest is a mount that waits for space of other mounts.
type spaceRequest struct {
	rid     format.Rid
	meta    bool                // it lacks metadata blocks, otherwise data blocks
	pending map[format.Rid]bool // mounts that were asked and have opened no transaction since
	seq     uint64              // the last transaction that was opened before the request
	changed chan struct{}       // signals that a mount has opened a transaction; capacity 1
	began   time.Time
}

// lacking is how many mounts request such space, and whether rid is one of them. The store
// must be locked.
func (sp *space) lacking(rid format.Rid, meta bool) (n uint64, self bool) {
	for _, r := range sp.requests {
		if r.meta == meta {
			n++
			self = self || r.rid == rid
		}
	}
	return n, self
}

// transactionOpened tells the requests that a mount has opened transaction seq, or could not
// open any (0).
func (sp *space) transactionOpened(rid format.Rid, seq uint64) {
	sp.store.Lock()
	defer sp.store.Unlock()
	if seq == 0 {
		sp.window.release(rid)
	}
	for _, r := range sp.requests {
		if seq == 0 || seq > r.seq {
			delete(r.pending, rid)
		}
		syncs.Wake(r.changed)
	}
}

// requestSpace asks other mounts for space that rid lacks, and calls try after each transaction
// that they open, until it no longer fails with ErrNoSpace or no mount is pending.
func (sp *space) requestSpace(ctx context.Context, rid format.Rid, meta bool, try func(last bool) error) error {
	r, err := sp.beginRequest(ctx, rid, meta)
	if err != nil {
		return err
	}
	defer func() { sp.endRequest(r, err) }()
	timeout := time.After(sp.timeout)
	for {
		if err = sp.waitForSpace(ctx, r.changed, timeout); err != nil {
			return err
		}
		sp.store.Lock()
		last := len(r.pending) == 0
		sp.store.Unlock()
		if err = try(last); last || !errors.Is(err, alloc.ErrNoSpace) {
			return err
		}
	}
}

// waitForSpace waits for a change. It fails with ErrNoSpace after the timeout.
func (sp *space) waitForSpace(ctx context.Context, changed <-chan struct{}, timeout <-chan time.Time) error {
	select {
	case <-changed:
		return nil
	case <-timeout:
		return alloc.ErrNoSpace
	case <-ctx.Done():
		return ctx.Err()
	case <-sp.ctx.Done():
		return errStopped
	}
}

// beginRequest asks all mounts that may have space to commit. It fails with ErrNoSpace if
// there are none.
func (sp *space) beginRequest(ctx context.Context, rid format.Rid, meta bool) (*spaceRequest, error) {
	r := &spaceRequest{rid: rid, meta: meta, pending: make(map[format.Rid]bool), changed: make(chan struct{}, 1)}
	sp.store.Lock()
	if pause := time.Until(sp.resume); pause > 0 && len(sp.mounted) > 1 {
		sp.store.Unlock()
		if err := sp.waitForSpace(ctx, nil, time.After(pause)); !errors.Is(err, alloc.ErrNoSpace) {
			return nil, err
		}
		sp.store.Lock()
	}
	for other := range sp.mounted {
		if other != rid && !sp.leaving(other) && !slices.ContainsFunc(sp.requests,
			func(r *spaceRequest) bool { return r.rid == other }) {
			r.pending[other] = true
		}
	}
	if len(r.pending) == 0 {
		sp.store.Unlock()
		return nil, alloc.ErrNoSpace
	}
	r.seq, r.began = sp.store.Seq(), time.Now()
	sp.requests = append(sp.requests, r)
	asked := slices.Collect(maps.Keys(r.pending))
	sp.store.Unlock()
	for _, other := range asked {
		if sp.askCommit(other) != nil {
			sp.transactionOpened(other, 0)
		}
	}
	return r, nil
}

// endRequest removes a request, which ended with err.
func (sp *space) endRequest(r *spaceRequest, err error) {
	sp.store.Lock()
	defer sp.store.Unlock()
	sp.requests = slices.DeleteFunc(sp.requests, func(q *spaceRequest) bool { return r == q })
	if errors.Is(err, alloc.ErrNoSpace) {
		now := time.Now()
		sp.resume = now.Add(min(shareBackoff*now.Sub(r.began), maxShareBackoff))
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/inode"
)

// This file lets a file that never rests get a copy. See doc/design/archive.md#busy-files.

// restTime is how long after its last change an overdue file is expected to rest.
const restTime = time.Minute

// planOnline prepares an item whose online data is read. Most small files rest, and cost little to
// read again, so they count as busy only after a read has met a change.
func (r *round) planOnline(ctx context.Context, it *item) (err error) {
	isReadAhead := isSmall(it) && it.Size <= r.dir.Policy().SegmentSize.Bytes
	if it.isOverdue && !isReadAhead {
		return r.planBusy(ctx, r.inodes, it)
	}
	it.layout, err = r.inodes.Layout(it.File)
	return err
}

// planBusy prepares an item that may change while it is read.
func (r *round) planBusy(ctx context.Context, t *inode.Table, it *item) (err error) {
	it.anyVersion = true
	hasChanged := it.err == unix.ESTALE
	watchesAppends := (hasChanged || !isCompared(t, it)) && t.WatchAppends(it.File)
	// Reads give no checksums to a file that has changed since the start of its copy. A program
	// can set the mtime back, so the ctime decides.
	isChanging := hasChanged || r.env.Since(it.Touched()) < restTime
	if isChanging && !isCompared(t, it) {
		t.FillSums(ctx, it.File, true)
	}
	if watchesAppends || isChanging { // the copy must have a version from after all that
		t.RefreshWithSums(it.File)
	}
	it.layout, err = t.Layout(it.File)
	return err
}

// isCompared reports whether the online data of an item must have the checksum of a copy. Its read
// then fails unless it gives the same bytes.
func isCompared(t *inode.Table, it *item) bool { return len(t.ComparableCopies(it.File)) > 0 }

// isMixed judges the copy of an item whose data was read.
func (r *round) isMixed(it *item) (bool, error) {
	if !it.anyVersion || isCompared(r.inodes, it) {
		return inode.IsMixed(&it.Entry), nil
	}
	return r.inodes.HasMixed(it.File)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"syscall"

	"scoutfs/block"
)

// bulkBatch is how many dirty blocks work in the background writes at once. It is small
// because commits use the device as well, and because dirty blocks cannot be evicted
// from the cache.
const bulkBatch = 128

// bulk writes the blocks of work in the background, which become a part of the volume
// when the server's next super block leads to them.
//
// The server flushes the device before that. But a flush on another host does not cover
// blocks that this host still caches or has failed to write. So all blocks must be
// durable before the server gets the result.
type bulk struct {
	w     *block.Writer
	wrote int // blocks
}

// due reports whether there is enough for a batch.
func (b *bulk) due() bool { return b.w.DirtyBlocks() >= bulkBatch }

// write writes a batch.
func (b *bulk) write() error {
	b.wrote += b.w.DirtyBlocks()
	return b.w.Write()
}

// finish writes the rest and makes everything durable.
func (b *bulk) finish() error { return b.w.WriteFlush() }

// giveBack sends the result of a merge or compaction to the server until that accepts or
// refuses it. After Close it makes only one attempt: the server takes the work back when
// the mount leaves.
func (e *Engine) giveBack(what string, commit func() error) error {
	for e.ctx.Err() == nil {
		err := commit()
		if err == nil || errors.Is(err, syscall.ENOENT) {
			return e.working.Err()
		}
		if errors.Is(err, syscall.EINVAL) {
			e.o.Log.Error("the server refused the result of "+what+": see the log of the leader's mount", "error", err)
			return err
		}
		if e.working.Err() == nil {
			e.o.Log.Warn("sending the result of "+what+" failed, retrying: see scoutfs quorum-status",
				"pause", e.o.RetryPause, "error", err)
		}
		if err := e.pause(e.working, e.o.RetryPause); err != nil {
			return err
		}
	}
	return e.ctx.Err()
}

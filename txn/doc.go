// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package txn is a mount's view of the volume's items: a cache of items under
// cluster locks, reads of the forest behind it, and the one open transaction
// that operations change and commits make durable.
//
// Units: budgets and sizes are bytes; metadata blocks are 64 KiB, data blocks 4
// KiB; a seq is a number of the volume's global counter.
//
//	Lookup, Next --> item cache -- miss --> roots from the server, one leaf of fs_root and
//	                    ^  |                of each log tree whose bloom filter matches
//	Begin, Tx ----------'  |
//	commit: drain operations -> bloom bits, dirty items -> log tree, copy on write
//	        -> one batch of writes, flush of both devices -> COMMIT_LOG_TREES
//	        -> items are clean -> GET_LOG_TREES -> admit operations again
//
// # Item cache
//
// The cache is a set of key ranges ("pages") that do not overlap. A page has all
// items that exist in its range, so that a miss inside of it is an answer. Items
// are packed in frames of 4 to 32 KiB outside of the Go heap: a cached item costs
// 46 bytes and its value, and no pointer. Pages come from reads, grow and split,
// and are evicted by a clock when the budget is exceeded, unless they have dirty
// items. Pages never reach over the range of the lock that they were read under.
//
// A counter, the barrier, keeps old versions out: it rises when a commit completes,
// before its items become clean and thus evictable. The result of a read that began
// before is discarded. See doc/reference/semantics.md#item-cache.
//
// Totals and the xattr index cannot be read under a lock: see [Weak].
//
// # Transactions
//
// An operation is a [Tx]: it holds the transaction open, its changes are visible
// at once, and [Tx.Undo] reverts them. Freed data blocks are kept
// aside until [Tx.Done], so that an undo cannot fail.
//
// Operations are admitted only after the response to the GET_LOG_TREES that follows a
// commit. They write the transaction's seq into items, values and keys (meta_seq,
// data_seq and their indexes), and the next seq is known only from that response. With
// the old seq, (1) an item of the next transaction could have the same key and seq as
// one that the commit wrote, in a tree that the same GET may finalize, so that two trees
// would have different versions of one key with one seq; and (2) it would be in the
// index at or below the stable seq that GET_LAST_SEQ promises to be complete. GET cannot
// be sent before the response to COMMIT: it would return the open transaction. So
// operations wait for two round trips, one batch of writes and one flush. Reads do not
// wait. Callers that wait for durability continue with the response to COMMIT.
//
// A commit repeats a failed step, with a pause, until it succeeds or [Engine.Abort] is
// called. It does not repeat earlier steps: writing the items to the log tree again after
// a failed write would add differences of totals twice.
//
// After a failed flush a device may have lost writes, and still report success for the next flush.
// A commit would then give files blocks that have the data of deleted files. So the mount shuts its
// devices off and calls Abort before such a flush returns.
//
// # Intent records
//
// [Engine.Persist] leaves the transaction open. It writes the changes of all operations that have
// ended as one record, with their file data if that is little. Operations go on meanwhile. If the
// mount dies before its commit, the server calls [Replay], which puts those changes into an engine
// of its own and runs the same steps.
//
// # Log merges
//
// Mounts merge final log trees into the filesystem tree for the server, a part at a
// time. An engine requests such parts in the background and writes only to blocks that
// come with them. It needs neither its own transaction nor a lock: it shares only the
// CPU, the cache and the device with operations, and uses little of them at a time.
// Readers are correct at each moment. Until all parts are done they find the merged
// items in the log trees as well. Afterwards the blocks that they read may be reused;
// they detect that and start again with newer roots.
//
// Search files are compacted in the same way: the server chooses the files, and package
// srch does the work.
//
// # Locking
//
// A cluster lock must be held as each method says; this package does not
// acquire any. Mutexes, in order:
//
//	space.mu             held over I/O by commits and by allocations of data
//	  itemCache.mu
//	    page.mu
//	      itemCache.dirtyMu
//	admission.mu, counters.mu, Engine.bloomMu, intentLog.mu: leaves
//	forest.fetch         a token, held during a request for roots
//	Weak.mu              held over reads of metadata blocks
//
// Only operations dirty items. A commit runs while there are none, so it reads dirty
// pages without their mutexes.
package txn

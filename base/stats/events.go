// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"cmp"
	"sync/atomic"
)

// Events count what happens to the metadata of one mount, in its transactions and in its server.
// All code that does such work has the mount's block cache, which therefore owns them.
type Events struct {
	AllocAllocData      atomic.Uint64 // allocations of data blocks
	AllocFreeData       atomic.Uint64 // extents of data blocks that were freed
	AllocMovedExtent    atomic.Uint64 // free extents that were moved to another tree
	AllocStaleListBlock atomic.Uint64

	BlockCacheAccessUpdate  atomic.Uint64 // blocks that a read has marked as used
	BlockCacheEndIOError    atomic.Uint64 // reads and writes of blocks that the device has failed
	BlockCacheForget        atomic.Uint64 // dirty blocks that were dropped unwritten
	BlockCacheFree          atomic.Uint64 // blocks whose memory was given back
	BlockCacheIsolateRotate atomic.Uint64 // blocks that eviction has spared as used
	BlockCacheIsolateSkip   atomic.Uint64 // blocks that eviction has spared as pinned or dirty
	BlockCacheReadAhead     atomic.Uint64 // blocks that were read before a scan asked for them

	// These count the calls with that name.
	BtreeLookup, BtreeNext, BtreePrev                             atomic.Uint64
	BtreeInsert, BtreeUpdate, BtreeForce, BtreeDelete, BtreeDirty atomic.Uint64

	BtreeWalk          atomic.Uint64 // descents from a root towards a leaf
	BtreeWalkRestart   atomic.Uint64 // descents that began again after a split or a join
	BtreeSplit         atomic.Uint64
	BtreeJoin          atomic.Uint64
	BtreeCompactValues atomic.Uint64 // blocks whose values were moved together
	BtreeStaleRead     atomic.Uint64

	ClientFarewellError atomic.Uint64

	CorruptBtreeBlockLevel atomic.Uint64
	CorruptBtreeNoChildRef atomic.Uint64

	ExtOpInsert, ExtOpNext, ExtOpRemove atomic.Uint64 // operations in trees of free extents

	ForestBloomFail     atomic.Uint64 // log trees that a read has left out
	ForestBloomPass     atomic.Uint64 // log trees that a read had to include
	ForestBloomStale    atomic.Uint64
	ForestReadItems     atomic.Uint64
	ForestRootsNextHint atomic.Uint64
	ForestSetBloomBits  atomic.Uint64 // locks that were noted for the bloom block of the log tree

	// Items is nil until the mount has an item cache.
	Items atomic.Pointer[Items]
}

// Items count what happens in an item cache.
type Items struct {
	// These count calls. They come first, so that they share the cache line of the mutex before
	// them, which each of these calls writes anyway.
	ItemLookup, ItemNext, ItemCreate, ItemUpdate, ItemDelete, ItemDelta atomic.Uint64

	ItemWriteDirty   atomic.Uint64 // attempts to write the dirty items to the log tree
	ItemDeltaWritten atomic.Uint64
	ItemClearDirty   atomic.Uint64 // items that a commit has made clean

	ItemInvalidate     atomic.Uint64 // ranges that were dropped for a revocation
	ItemInvalidatePage atomic.Uint64 // pages of these ranges

	ItemPageAlloc, ItemPageFree, ItemPageSplit, ItemPageCompact atomic.Uint64
	ItemPageMarkDirty, ItemPageClearDirty                       atomic.Uint64

	ItemReadPagesBarrier atomic.Uint64 // reads that were discarded, since a commit had overtaken them
	ItemReadPagesRetry   atomic.Uint64 // reads that were repeated, for that or for a stale block
	ItemReadPagesSplit   atomic.Uint64 // further pages that a range has needed when it was read

	ItemShrinkPage      atomic.Uint64 // pages that were evicted
	ItemShrinkPageDirty atomic.Uint64 // pages that eviction has spared as dirty
}

// Values returns all counters by the names of their fields, also those of an item cache that does
// not exist yet.
func (e *Events) Values() map[string]uint64 {
	values := make(map[string]uint64)
	add := func(name string, n uint64) { values[name] = n }
	each(e, add)
	each(cmp.Or(e.Items.Load(), new(Items)), add)
	return values
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"

	"scoutfs/base/invariants"
	"scoutfs/base/stats"
	"scoutfs/format"
)

// Kind describes one kind of block. There is one Kind without Full for each Magic.
type Kind struct {
	Magic format.Magic
	// Verify checks the structure of a whole block with a valid header, once, after
	// reading it. The text of its error is the reason of the CorruptError. It must be
	// safe for arbitrary bytes. nil verifies nothing.
	Verify func(b []byte) error
	// Full is nil, unless this kind is for readers that use and verify only a part of a block.
	// Then it is the kind of the whole block, whose Verify runs before any other reader gets it.
	// Only a block that was read with that kind may be passed to [Writer.Copy].
	Full *Kind
}

// DefaultBudget is the budget of a cache that is given none, in bytes.
const DefaultBudget = 256 << 20

const cacheShards = 32

// CacheOptions say how a cache works.
type CacheOptions struct {
	Fsid   uint64 // the volume's ID; blocks with another one are stale
	Budget int64  // bytes of frames, clean and dirty; default DefaultBudget, at least one block
	// asked when a clean block is found in memory: read it again as if it were stale. Only tests
	// set it.
	Forget func() bool
	Log    *slog.Logger  // default: discard
	Seq    func() uint64 // where the seq of new blocks comes from; default: unpredictable. Only simulations set it.
}

func (o CacheOptions) withDefaults() CacheOptions {
	if o.Budget <= 0 {
		o.Budget = DefaultBudget
	}
	o.Budget = max(o.Budget, format.LargeSize)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Seq == nil {
		o.Seq = rand.Uint64
	}
	return o
}

// Metrics is a snapshot of a cache's counters and size.
type Metrics struct {
	Hits     uint64 // reads answered from memory
	Misses   uint64 // reads from the device, and callers that waited for one
	Stale    uint64 // reads that ended in a StaleError
	Corrupt  uint64 // reads that ended in a CorruptError
	Evicted  uint64 // clean blocks dropped for the budget
	Written  uint64 // blocks that reached the device
	Blocks   int64  // blocks in the index, clean and dirty
	Dirty    int64  // dirty blocks in the index
	Bytes    int64  // memory of all frames, including pinned blocks outside of the index
	MaxBytes int64  // most that Bytes ever was
	Budget   int64  // limit of Bytes, unless more is dirty or pinned
}

// Cache holds verified 64 KiB metadata blocks of one device. All methods may be
// called by many goroutines.
type Cache struct {
	dev    Device
	o      CacheOptions
	shards [cacheShards]shard
	clock  clock
	frames *frames
	stats  struct{ hits, misses, stale, corrupt, evicted, written, blocks, dirty atomic.Int64 }
	events stats.Events
}

// shard is a part of the index.
type shard struct {
	mu     sync.Mutex
	blocks map[format.BlockRef]*Block // each holds one reference; guarded by mu
	_      [40]byte                   // padding that gives each shard its own cache line
}

// clock is the eviction order of the blocks in the index.
type clock struct {
	mu   sync.Mutex
	ring []*Block // guarded by mu
	hand int      // guarded by mu
}

// frames is the memory of a cache. It is a separate object so that it can be freed after
// the garbage collector has taken the cache.
type frames struct {
	mu   sync.Mutex
	bufs map[uintptr][]byte // guarded by mu
	peak int                // most that bufs ever held; guarded by mu

	// reserved is the bytes of bufs and of frames that are about to be added, after
	// eviction made room for them.
	reserved atomic.Int64
}

// NewCache returns an empty cache over dev, which stays the caller's. Its
// memory goes back to the arena when nothing refers to the cache or its blocks
// any more.
func NewCache(dev Device, o CacheOptions) *Cache {
	c := &Cache{dev: dev, o: o.withDefaults(), frames: &frames{bufs: make(map[uintptr][]byte)}}
	for i := range c.shards {
		c.shards[i].blocks = make(map[format.BlockRef]*Block)
	}
	runtime.AddCleanup(c, (*frames).freeAll, c.frames)
	return c
}

// Device is what the cache reads from and writes to.
func (c *Cache) Device() Device { return c.dev }

// Fsid is the volume's.
func (c *Cache) Fsid() uint64 { return c.o.Fsid }

// Events are the counters of the work on the blocks of this cache, to which higher packages add.
func (c *Cache) Events() *stats.Events { return &c.events }

// Metrics returns a snapshot.
func (c *Cache) Metrics() Metrics {
	s := &c.stats
	frames, peak := c.frames.count()
	return Metrics{
		Hits: uint64(s.hits.Load()), Misses: uint64(s.misses.Load()), Stale: uint64(s.stale.Load()),
		Corrupt: uint64(s.corrupt.Load()), Evicted: uint64(s.evicted.Load()), Written: uint64(s.written.Load()),
		Blocks: s.blocks.Load(), Dirty: s.dirty.Load(),
		Bytes: frames, MaxBytes: peak, Budget: c.o.Budget,
	}
}

// Read returns the block that ref names, of kind k, pinned until its Release.
// It reads the device if the block is not in memory; callers that want the same block
// at the same time share one read.
//
// If the device has another version, or a block with a wrong checksum or header, Read
// reads it once more and then returns a *format.StaleError: ref is old, or the block is
// corrupt. It returns a *format.CorruptError if k's Verify failed, the block is of
// another kind, or ref is outside of the device. It returns device errors as they are.
// A failed read leaves nothing in memory.
func (c *Cache) Read(ref format.BlockRef, k *Kind) (*Block, error) {
	b, own, err := c.lookup(ref, k)
	if err != nil {
		return nil, c.countError(err, k)
	}
	if own {
		c.load(b)
	}
	return c.waitLoaded(b, k)
}

// ReadBatch is Read for many references, with one batch for all that must be
// read from the device. out[i] becomes the block of refs[i]; the same reference
// may occur more than once and is then pinned as often. On an error, the
// first one, no block is pinned and all of out is nil.
func (c *Cache) ReadBatch(refs []format.BlockRef, k *Kind, out []*Block) error {
	return c.ReadAhead(refs, nil, k, out)
}

// ReadAhead is ReadBatch that also brings the blocks of ahead into memory, in the same batch. It
// leaves them out if all of refs are in memory. A block of ahead that cannot be read or verified
// is dropped, and is not counted as an error. No read continues after the call.
func (c *Cache) ReadAhead(refs, ahead []format.BlockRef, k *Kind, out []*Block) error {
	out = out[:len(refs)]
	clear(out)
	var misses []*Block
	var first error
	for i, ref := range refs {
		b, own, err := c.lookup(ref, k)
		if err != nil {
			first = c.countError(err, k)
			break
		}
		out[i] = b
		if own {
			misses = append(misses, b)
		}
	}
	needed := len(misses)
	if needed > 0 {
		misses = c.appendAhead(misses, ahead, k)
	}
	c.load(misses...)
	releaseAll(misses[needed:])
	for i, b := range out {
		if b == nil {
			continue
		}
		var err error
		if out[i], err = c.waitLoaded(b, k); err != nil && first == nil {
			first = err
		}
	}
	if first != nil {
		releaseAll(out)
	}
	return first
}

// appendAhead adds those of refs that are not in memory to the index, and appends them to misses.
func (c *Cache) appendAhead(misses []*Block, refs []format.BlockRef, k *Kind) []*Block {
	for _, ref := range refs {
		if c.Has(ref) || c.checkRange(ref) != nil {
			continue
		}
		fresh := newLoading(c, ref, k)
		fresh.optional = true
		fresh.untouched.Store(true)
		fresh.used.Store(true) // the block must outlast those that the scan has passed
		if b := c.enter(fresh); b != fresh {
			b.Release()
			continue
		}
		c.events.BlockCacheReadAhead.Add(1)
		misses = append(misses, fresh)
	}
	return misses
}

// Has reports whether the block of ref is in memory or is being read. That may change at any time.
func (c *Cache) Has(ref format.BlockRef) bool {
	s := c.shardOf(ref)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blocks[ref] != nil
}

func releaseAll(blocks []*Block) {
	for i, b := range blocks {
		if b != nil {
			b.Release()
			blocks[i] = nil
		}
	}
}

// lookup returns the block of ref with a reference for the caller. If own, the
// block was not there and the caller must load it.
func (c *Cache) lookup(ref format.BlockRef, k *Kind) (b *Block, own bool, err error) {
	s := c.shardOf(ref)
	s.mu.Lock()
	b = s.blocks[ref]
	if b != nil {
		b.refs.Add(1)
		s.mu.Unlock()
		if !c.forgets(b) {
			c.hit(b)
			return b, false, nil
		}
	} else {
		s.mu.Unlock()
	}
	if err := c.checkRange(ref); err != nil {
		return nil, false, err
	}
	fresh := newLoading(c, ref, k)
	if b = c.enter(fresh); b != fresh {
		c.hit(b)
	}
	return b, b == fresh, nil
}

// enter adds a block that is still to be read to the index, and returns it. If another caller was
// faster, it frees the block and returns that caller's, pinned.
func (c *Cache) enter(fresh *Block) *Block {
	s := c.shardOf(fresh.ref)
	s.mu.Lock()
	if b := s.blocks[fresh.ref]; b != nil {
		b.refs.Add(1)
		s.mu.Unlock()
		fresh.free()
		return b
	}
	s.blocks[fresh.ref] = fresh
	s.mu.Unlock()
	c.stats.misses.Add(1)
	c.stats.blocks.Add(1)
	c.clock.add(fresh)
	return fresh
}

// forgets takes b out of the index, and the caller's reference, if a test wants
// so. Dirty blocks are only in memory.
func (c *Cache) forgets(b *Block) bool {
	if c.o.Forget == nil || !b.ready.Load() || b.owner.Load() != nil || !c.o.Forget() {
		return false
	}
	c.stats.stale.Add(1)
	c.remove(b)
	b.Release()
	return true
}

// hit notes that b was found in the index.
func (c *Cache) hit(b *Block) {
	if b.untouched.Load() { // the block now counts as read once
		b.untouched.Store(false)
		b.used.Store(false)
	} else if !b.used.Load() { // this test avoids a needless write to a shared cache line
		b.used.Store(true)
		c.events.BlockCacheAccessUpdate.Add(1)
	}
	if b.ready.Load() {
		c.stats.hits.Add(1)
	} else {
		c.stats.misses.Add(1)
	}
}

// checkRange refuses references outside of the device's blocks.
func (c *Cache) checkRange(ref format.BlockRef) error {
	if ref.Blkno < format.FirstMetaBlkno {
		return c.corrupt(ref, "reference to a block below the first that can be allocated")
	}
	const limit = format.Blkno(1<<63-1) >> format.LargeShift
	if ref.Blkno >= limit || !Reaches(c.dev, int64(ref.Blkno+1)<<format.LargeShift) {
		return c.corrupt(ref,
			fmt.Sprintf("reference to a block beyond the device's %d blocks", c.dev.Size()>>format.LargeShift))
	}
	return nil
}

// waitLoaded waits until b, which the caller has pinned, is loaded. On an error it
// releases b.
func (c *Cache) waitLoaded(b *Block, k *Kind) (*Block, error) {
	if !b.ready.Load() {
		<-b.loaded
	}
	err := b.err
	if err != nil && b.optional { // a failed readahead was neither repeated nor counted
		b.Release()
		return c.Read(b.ref, k)
	}
	if err == nil && b.kind.Magic != k.Magic {
		err = c.corrupt(b.ref, fmt.Sprintf("%v block where a %v block belongs", b.kind.Magic, k.Magic))
	}
	if err == nil && k != b.kind && b.partial.Load() {
		err = c.verifyFully(b)
	}
	if err != nil {
		b.Release()
		return nil, c.countError(err, k)
	}
	return b, nil
}

func (c *Cache) corrupt(ref format.BlockRef, reason string) error {
	return &format.CorruptError{Device: c.dev.Name(), Blkno: ref.Blkno, Reason: reason}
}

func (c *Cache) shardOf(ref format.BlockRef) *shard {
	return &c.shards[(uint64(ref.Blkno)^ref.Seq)%cacheShards]
}

// insert adds a block that is new to the index.
func (c *Cache) insert(b *Block) {
	s := c.shardOf(b.ref)
	s.mu.Lock()
	invariants.Check(s.blocks[b.ref] == nil, "two blocks with reference %v", b.ref)
	s.blocks[b.ref] = b
	s.mu.Unlock()
	c.stats.blocks.Add(1)
	c.clock.add(b)
}

// remove takes b out of the index and drops the index's reference, if it is
// still there.
func (c *Cache) remove(b *Block) {
	s := c.shardOf(b.ref)
	s.mu.Lock()
	there := s.blocks[b.ref] == b
	if there {
		delete(s.blocks, b.ref)
	}
	s.mu.Unlock()
	if there {
		c.stats.blocks.Add(-1)
		c.clock.remove(b)
		b.Release()
	}
}

// alloc returns a frame, after having made room for it.
func (c *Cache) alloc() []byte {
	f := c.frames
	f.reserved.Add(format.LargeSize)
	c.shrink()
	buf := AlignedBuf(format.LargeSize)
	f.mu.Lock()
	f.bufs[address(buf)] = buf
	f.peak = max(f.peak, len(f.bufs))
	f.mu.Unlock()
	return buf
}

// overBudget reports whether there are more frames than there should be.
func (c *Cache) overBudget() bool { return c.frames.reserved.Load() > c.o.Budget }

// shrink evicts until the budget is kept, or nothing is left that can go.
func (c *Cache) shrink() {
	for c.overBudget() {
		if !c.evictOne() {
			return
		}
	}
}

// evictOne drops one clean block that is not pinned.
func (c *Cache) evictOne() bool {
	if c.stats.dirty.Load() >= c.stats.blocks.Load() {
		return false // a long transaction; do not look for nothing
	}
	c.clock.mu.Lock()
	victim := c.clock.findLocked(c)
	c.clock.mu.Unlock()
	if victim == nil {
		return false
	}
	c.stats.evicted.Add(1)
	c.stats.blocks.Add(-1)
	victim.Release()
	return true
}

// findLocked removes the next block that can be evicted from the clock and the index.
// A block that was found in the index since the hand passed gets another chance. One
// that was read only once does not, so that a scan does not evict the blocks in use.
func (k *clock) findLocked(c *Cache) *Block {
	for range 2 * len(k.ring) {
		if k.hand >= len(k.ring) {
			k.hand = 0
		}
		b := k.ring[k.hand]
		switch {
		case b.used.Swap(false):
			c.events.BlockCacheIsolateRotate.Add(1)
		case c.unindex(b):
			k.dropLocked(b)
			k.hand++ // skip the newest block, which has taken this place
			return b
		default:
			c.events.BlockCacheIsolateSkip.Add(1)
		}
		k.hand++
	}
	return nil
}

// unindex removes b from the index if only the index refers to it and it is
// clean. The index's reference becomes the caller's.
func (c *Cache) unindex(b *Block) bool {
	if b.refs.Load() != 1 || b.owner.Load() != nil {
		return false
	}
	s := c.shardOf(b.ref)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocks[b.ref] != b || b.refs.Load() != 1 || b.owner.Load() != nil {
		return false
	}
	delete(s.blocks, b.ref)
	return true
}

func (k *clock) add(b *Block) {
	k.mu.Lock()
	defer k.mu.Unlock()
	b.pos = len(k.ring)
	k.ring = append(k.ring, b)
}

func (k *clock) remove(b *Block) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropLocked(b)
}

// dropLocked removes b from the ring and puts the last block in its place.
func (k *clock) dropLocked(b *Block) {
	last := len(k.ring) - 1
	moved := k.ring[last]
	k.ring[b.pos] = moved
	moved.pos = b.pos
	k.ring[last] = nil
	k.ring = k.ring[:last]
	b.pos = -1
}

// put gives one frame back.
func (f *frames) put(buf []byte) {
	f.mu.Lock()
	delete(f.bufs, address(buf))
	f.mu.Unlock()
	FreeBuf(buf)
	f.reserved.Add(-format.LargeSize)
}

// count is the bytes of all frames, now and at the most.
func (f *frames) count() (now, peak int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(len(f.bufs)) << format.LargeShift, int64(f.peak) << format.LargeShift
}

// freeAll gives all frames back.
func (f *frames) freeAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, buf := range f.bufs {
		FreeBuf(buf)
	}
	clear(f.bufs)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"scoutfs/base/invariants"
	"scoutfs/base/stats"
	"scoutfs/format"
)

// itemCache is a set of key ranges with all their items. It does not check cluster
// locks: callers hold the one that covers the keys.
type itemCache struct {
	// mu is held for reading while a page or its frame is used, and for writing
	// while pages come, go, split, or change their range. It is never held over I/O.
	mu    sync.RWMutex
	count stats.Items // stays directly behind mu, see [stats.Items]
	idx   index       // guarded by mu
	hand  pkey        // the position of the eviction clock; guarded by mu

	budget int64 // bytes

	// barrier counts commits. It rises before the committed items are made
	// clean, so that ranges that were read from older roots are not added.
	barrier atomic.Uint64

	dirtyMu    sync.Mutex
	dirtyPages []*page // guarded by dirtyMu

	evicting   atomic.Bool
	bytes      atomic.Int64 // frames and page overheads
	dirtyNr    atomic.Int64 // pages with dirty items
	dirtyBytes atomic.Int64 // dirty items
}

// outcome is the result of a cache operation.
type outcome int

const (
	done     outcome = iota
	missing          // the key's range is not cached
	exists           // there is such an item
	notFound         // there is no such item
	mixed            // a delta met an item that is not one
	full             // the page must be split first
)

// op is a kind of change.
type op uint8

const (
	opCreate op = iota
	opForce
	opUpdate
	opDelete
	opDeleteForce
	opDelta
)

// lookup copies the value of k to buf and returns its full length.
func (c *itemCache) lookup(k *pkey, buf []byte) (n int, res outcome) {
	c.mu.RLock()
	p := c.idx.find(k)
	if p == nil {
		res = missing
	} else {
		n, res = p.lookup(k, buf)
	}
	c.mu.RUnlock()
	return n, res
}

// lookup is the page's part of the cache's lookup.
func (p *page) lookup(k *pkey, buf []byte) (n int, res outcome) {
	p.touch()
	p.mu.RLock()
	pos, found := p.search(k)
	if !found || p.flagsAt(pos)&itemDeletion != 0 {
		res = notFound
	} else {
		val := p.valAt(pos)
		copy(buf, val)
		n = len(val)
	}
	p.mu.RUnlock()
	return n, res
}

func (p *page) touch() {
	if !p.used.Load() {
		p.used.Store(true)
	}
}

// next finds the first item in [*k, last], copies its value to buf and sets *k
// to its key. If a range is not cached it sets *k to where that starts.
func (c *itemCache) next(k *pkey, last pkey, buf []byte) (int, outcome) {
	c.mu.RLock()
	n, res := c.nextLocked(k, &last, buf)
	c.mu.RUnlock()
	return n, res
}

func (c *itemCache) nextLocked(k, last *pkey, buf []byte) (int, outcome) {
	at, ok := c.idx.seek(k)
	for !last.less(k) {
		if !ok {
			return 0, missing
		}
		p := c.idx.page(at)
		if k.less(&p.start) || p.end.less(k) {
			return 0, missing
		}
		if n, found := p.next(k, last, buf); found {
			return n, done
		}
		if p.end == pkeyMax {
			break
		}
		*k = p.end.inc()
		at, ok = c.idx.next(at)
	}
	return 0, notFound
}

// next is the page's part of the cache's next.
func (p *page) next(k, last *pkey, buf []byte) (n int, found bool) {
	p.touch()
	p.mu.RLock()
	pos, _ := p.search(k)
	for pos < p.n && p.flagsAt(pos)&itemDeletion != 0 {
		pos++
	}
	if pos < p.n {
		if key := p.keyAt(pos); !last.less(&key) {
			val := p.valAt(pos)
			copy(buf, val)
			*k, n, found = key, len(val), true
		}
	}
	p.mu.RUnlock()
	return n, found
}

// nextKeys puts the keys of items in [*k, last] into keys until that is full (done) or there are no
// more (notFound). If a range is not cached it sets *k to where that starts.
func (c *itemCache) nextKeys(k *pkey, last pkey, keys []format.Key) (n int, res outcome) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	at, ok := c.idx.seek(k)
	for !last.less(k) {
		if !ok {
			return n, missing
		}
		p := c.idx.page(at)
		if k.less(&p.start) || p.end.less(k) {
			return n, missing
		}
		if n += p.nextKeys(k, &last, keys[n:]); n == len(keys) {
			return n, done
		}
		if p.end == pkeyMax {
			break
		}
		*k = p.end.inc()
		at, ok = c.idx.next(at)
	}
	return n, notFound
}

// nextKeys is the page's part of the cache's nextKeys.
func (p *page) nextKeys(k, last *pkey, keys []format.Key) (n int) {
	p.touch()
	p.mu.RLock()
	defer p.mu.RUnlock()
	for pos, _ := p.search(k); pos < p.n && n < len(keys); pos++ {
		if p.flagsAt(pos)&itemDeletion != 0 {
			continue
		}
		key := p.keyAt(pos)
		if last.less(&key) {
			break
		}
		key.unpackTo(&keys[n])
		n++
	}
	return n
}

// change does one operation with the key, seq and value of it. On success it appends a
// record to undo that reverts the change.
func (c *itemCache) change(o op, it *item, undo *undoLog) (res outcome) {
	c.mu.RLock()
	p := c.idx.find(&it.key)
	if p == nil {
		res = missing
	} else {
		p.touch()
		p.mu.Lock()
		res = c.changeIn(p, o, it, undo)
		p.mu.Unlock()
	}
	c.mu.RUnlock()
	return res
}

// changeBlindly is change for an item of [start, end] whose present version does not matter.
func (c *itemCache) changeBlindly(o op, it *item, start, end pkey, undo *undoLog) outcome {
	for {
		switch res := c.change(o, it, undo); res {
		case missing:
			c.addEmpty(&it.key, start, end)
		case full:
			c.split(&it.key)
		default:
			return res
		}
	}
}

// changeIn is change in the page of the key. The caller holds p.mu.
func (c *itemCache) changeIn(p *page, o op, it *item, undo *undoLog) outcome {
	pos, found := p.search(&it.key)
	var old item
	if found {
		p.load(pos, &old)
	}
	now, sum := *it, [16]byte{}
	if res := resolve(o, &now, &old, found, &sum); res != done {
		return res
	}
	if o == opDelta && found {
		now.val = sum[:]
	}
	if !c.ready(p, pos, found, itemSize(len(now.val))) {
		return full
	}
	switch {
	case o == opDelta:
		undo.addDelta(it)
	case found:
		p.load(pos, &old) // the frame may be another
		undo.addOld(&old)
	default:
		undo.addAbsent(&it.key)
	}
	c.store(p, pos, found, &now)
	return done
}

// resolve decides the result of an operation on the present item old. It sets the flags
// and the value of it that are to be stored. If both items are deltas, sum gets their sum.
func resolve(o op, it, old *item, found bool, sum *[16]byte) outcome {
	live := found && old.flags&itemDeletion == 0
	switch {
	case o == opCreate && live:
		return exists
	case (o == opUpdate || o == opDelete) && !live:
		return notFound
	case o == opDelta:
		return resolveDelta(it, old, found, sum)
	}
	it.flags = itemDirty | old.flags&itemPersistent
	if o == opForce || o == opDeleteForce {
		it.flags = itemDirty | itemPersistent
	}
	if o == opDelete || o == opDeleteForce {
		it.flags |= itemDeletion
		it.val = nil
	}
	return done
}

// resolveDelta adds to a delta that is there. A sum of zero stays as an item,
// so that its page stays dirty until the operation can no longer be taken back.
func resolveDelta(it, old *item, found bool, sum *[16]byte) outcome {
	it.flags = itemDirty | itemDelta
	if !found {
		return done
	}
	if old.flags&itemDelta == 0 {
		return mixed
	}
	for i := 0; i < 16; i += 8 {
		v := binary.LittleEndian.Uint64(old.val[i:]) + binary.LittleEndian.Uint64(it.val[i:])
		binary.LittleEndian.PutUint64(sum[i:], v)
	}
	it.seq = max(it.seq, old.seq)
	return done
}

// ready makes room at pos of p for an item of the given size. It returns false if p
// must be split. The caller holds p.mu.
func (c *itemCache) ready(p *page, pos int, replace bool, size int) bool {
	if p.room(size) || replace && size <= p.sizeAt(pos) {
		return true
	}
	isTight := len(p.buf) > 0
	ok, grown := p.makeRoom(size)
	if ok && isTight {
		c.count.ItemPageCompact.Add(1)
	}
	c.bytes.Add(int64(grown))
	return ok
}

// store puts the item at pos of p, which has room. The caller holds p.mu.
func (c *itemCache) store(p *page, pos int, replace bool, it *item) {
	nr, bytes := p.dirty, p.bytes
	if replace {
		p.replace(pos, it)
	} else {
		p.insert(pos, it)
	}
	c.account(p, nr, bytes)
}

// account updates the sums after a change of p, which had nr dirty items of so many
// bytes before. The caller holds p.mu.
func (c *itemCache) account(p *page, nr, bytes int) {
	if p.bytes != bytes {
		c.dirtyBytes.Add(int64(p.bytes - bytes))
	}
	if (nr > 0) == (p.dirty > 0) {
		return
	}
	c.dirtyMu.Lock()
	defer c.dirtyMu.Unlock()
	if p.dirty > 0 {
		p.dirtyIdx = len(c.dirtyPages)
		c.dirtyPages = append(c.dirtyPages, p)
		c.count.ItemPageMarkDirty.Add(1)
	} else {
		last := len(c.dirtyPages) - 1
		c.dirtyPages[p.dirtyIdx] = c.dirtyPages[last]
		c.dirtyPages[p.dirtyIdx].dirtyIdx = p.dirtyIdx
		c.dirtyPages[last] = nil
		c.dirtyPages = c.dirtyPages[:last]
		p.dirtyIdx = -1
		c.count.ItemPageClearDirty.Add(1)
	}
	c.dirtyNr.Store(int64(len(c.dirtyPages)))
}

// split divides the page of k, if it is full, to make room for k.
func (c *itemCache) split(k *pkey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.idx.find(k)
	if p == nil || p.need() < maxFrame/2 {
		return // another goroutine split it, or it was dropped
	}
	c.splitPage(p, k)
}

func (c *itemCache) splitPage(p *page, k *pkey) {
	pos, at := p.splitPos(k)
	nr, bytes := p.dirty, p.bytes
	right, grown := p.splitAt(pos, at)
	c.idx.add(right)
	c.count.ItemPageAlloc.Add(1)
	c.count.ItemPageSplit.Add(1)
	c.bytes.Add(int64(grown + pageOverhead))
	c.account(p, nr, bytes)
	c.account(right, 0, 0)
}

// restore puts an item back as it was, or removes it if old is nil. It is for
// changes of the open transaction, whose pages are dirty and thus present.
func (c *itemCache) restore(k *pkey, old *item) {
	for !c.tryRestore(k, old) {
		c.split(k)
	}
}

func (c *itemCache) tryRestore(k *pkey, old *item) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	p := c.idx.find(k)
	invariants.Check(p != nil, "no page of a changed item %v", k)
	if p == nil {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	pos, found := p.search(k)
	if old != nil {
		if !c.ready(p, pos, found, itemSize(len(old.val))) {
			return false
		}
		c.store(p, pos, found, old)
		return true
	}
	invariants.Check(found, "no changed item %v", k)
	if found {
		nr, bytes := p.dirty, p.bytes
		p.remove(pos)
		c.account(p, nr, bytes)
	}
	return true
}

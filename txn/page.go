// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"scoutfs/base/invariants"
	"scoutfs/block"
)

// Flags of a cached item. See doc/reference/semantics.md#item-cache.
const (
	itemDirty      = 1 << iota // must be written with the open transaction
	itemPersistent             // a version exists or may exist in some tree
	itemDeletion               // there is no such item; a deletion is waiting to be written
	itemDelta                  // the value is a difference, which is added to the existing item
)

const (
	minFrame     = 4 << 10  // bytes
	maxFrame     = 32 << 10 // bytes
	pageOverhead = 256      // bytes of heap that a page is charged for
	ptrSize      = 6        // bytes
	itemHdr      = 40       // bytes before an item's value
	itemLowBits  = pkeyOne - 1
)

// page is a range of keys and all items that exist in it. Its items are packed
// in a frame outside of the Go heap:
//
//	| ptr 0 | ptr 1 | .. | ptr n-1 | free | items, newest first |
//	  in key order: u16 offset / 8,            a b c d seq value, 8-aligned
//	  u32 part of the key
//
// The low 40 bits of word d hold the item's flags (bits 32..39) and the
// length of its value (bits 16..31). A page without items has no frame.
//
// The part of the key in an item pointer is what follows the bits that all keys of the
// page's range have in common. It decides nearly all comparisons of a search, so that a
// search reads one item instead of one for each step.
type page struct {
	start pkey // immutable
	end   pkey // changes with the index locked

	mu    sync.RWMutex
	buf   []byte // the frame, or nil; guarded by mu
	n     int    // items; guarded by mu
	skip  uint   // bits of keys before the part that is in the item pointers; guarded by mu
	low   int    // offset of the lowest byte used by items; guarded by mu
	live  int    // bytes of items that are not garbage; guarded by mu
	dirty int    // dirty items; guarded by mu
	bytes int    // the size of the dirty items; guarded by mu

	used     atomic.Bool // the page was used since the eviction clock last passed it
	dirtyIdx int         // index in dirtyPages, or -1; guarded by itemCache.dirtyMu
}

// itemSize is what an item occupies besides its pointer.
func itemSize(valLen int) int { return itemHdr + (valLen+7)&^7 }

// item is a view of a cached item; val shares memory with the frame.
type item struct {
	key   pkey
	seq   uint64
	flags uint8
	val   []byte
}

// ptr is pointer i of buf: the offset of the item and the part of its key.
func ptr(buf []byte, i int) (off int, part uint32) {
	at := ptrSize * i
	w := binary.LittleEndian.Uint64(buf[at : at+8 : at+8]) // 2 bytes more than there are
	return int(uint16(w)) << 3, uint32(w >> 16)
}

func (p *page) setPtr(i, off int, part uint32) {
	b := p.buf[ptrSize*i:][:ptrSize]
	binary.LittleEndian.PutUint16(b, uint16(off>>3))
	binary.LittleEndian.PutUint32(b[2:], part)
}

func (p *page) off(i int) int { return int(binary.LittleEndian.Uint16(p.buf[ptrSize*i:])) << 3 }

// keyAt is the key of item i.
func (p *page) keyAt(i int) pkey { return p.keyOf(p.off(i)) }

// keyOf is the key of the item at an offset.
func (p *page) keyOf(off int) pkey {
	b := p.buf[off : off+itemHdr : off+itemHdr]
	return pkey{
		a: binary.LittleEndian.Uint64(b), b: binary.LittleEndian.Uint64(b[8:]),
		c: binary.LittleEndian.Uint64(b[16:]), d: binary.LittleEndian.Uint64(b[24:]) &^ itemLowBits,
	}
}

// flagsAt is the flags of item i.
func (p *page) flagsAt(i int) uint8 { return p.buf[p.off(i)+28] }

// sizeAt is the size of item i.
func (p *page) sizeAt(i int) int {
	return itemSize(int(binary.LittleEndian.Uint16(p.buf[p.off(i)+26:])))
}

// valAt is the value of item i.
func (p *page) valAt(i int) []byte {
	off := p.off(i)
	n := int(binary.LittleEndian.Uint16(p.buf[off+26:]))
	return p.buf[off+itemHdr : off+itemHdr+n : off+itemHdr+n]
}

// load reads item i in place, since the CPU stalls when it copies a structure that it has just
// filled.
func (p *page) load(i int, it *item) {
	rest := p.buf[p.off(i):]
	b := (*[itemHdr]byte)(rest)
	it.key.a = binary.LittleEndian.Uint64(b[:])
	it.key.b = binary.LittleEndian.Uint64(b[8:])
	it.key.c = binary.LittleEndian.Uint64(b[16:])
	it.key.d = binary.LittleEndian.Uint64(b[24:]) &^ itemLowBits
	it.seq = binary.LittleEndian.Uint64(b[32:])
	it.flags = b[28]
	end := itemHdr + int(binary.LittleEndian.Uint16(b[26:]))
	it.val = rest[itemHdr:end:end]
}

// search returns the position of the first item whose key is not below k,
// which is in the page's range, and whether it is k's.
func (p *page) search(k *pkey) (pos int, found bool) {
	if p.n == 0 {
		return 0, false
	}
	part, buf := k.part(p.skip), p.buf
	if _, last := ptr(buf, p.n-1); last <= part { // most new keys are the greatest of their page
		pos = p.n - 1
	}
	for n := p.n - pos; n > 1; {
		half := n >> 1
		if _, other := ptr(buf, pos+half); other <= part {
			pos += half
		}
		n -= half
	}
	// This is the last item whose part is not above that of k, or the first.
	off, other := ptr(buf, pos)
	if other > part {
		return pos, false
	}
	if key := p.keyOf(off); !k.less(&key) {
		if key == *k {
			return pos, true
		}
		return pos + 1, false
	}
	if pos > 0 {
		if _, before := ptr(buf, pos-1); before == part {
			return p.searchKeys(k, pos)
		}
	}
	return pos, false
}

// searchKeys is search among the first n items, which compares whole keys.
func (p *page) searchKeys(k *pkey, n int) (pos int, found bool) {
	for pos < n {
		m := int(uint(pos+n) >> 1)
		key := p.keyAt(m)
		if key == *k {
			return m, true
		}
		if key.less(k) {
			pos = m + 1
		} else {
			n = m
		}
	}
	return pos, false
}

// room reports whether an item of such a size, and a pointer, fit without moving
// anything.
func (p *page) room(size int) bool { return p.low-ptrSize*p.n >= size+ptrSize }

// need is how many bytes pointers and items occupy without garbage.
func (p *page) need() int { return p.live + ptrSize*p.n }

// makeRoom makes place for an item of the given size by compacting or
// enlarging the frame. It returns false if the page must be split. grown is by
// how many bytes the frame grew.
func (p *page) makeRoom(size int) (ok bool, grown int) {
	if p.room(size) {
		return true, 0
	}
	need := p.need() + size + ptrSize
	frame := max(len(p.buf), minFrame)
	for frame < maxFrame && need > frame-frame/8 {
		frame *= 2
	}
	if need > frame-frame/16 {
		return false, 0
	}
	grown = frame - len(p.buf)
	p.reframe(frame)
	return true, grown
}

// frame gives the page an empty frame of the given size.
func (p *page) frame(size int) {
	p.buf, p.low, p.skip = block.AlignedBuf(size), size, commonBits(&p.start, &p.end)
}

// reframe moves the items to a new frame of the given size, in key order and
// without garbage. Size 0 is for pages without items.
func (p *page) reframe(size int) {
	old := p.buf
	p.buf, p.low, p.live = nil, 0, 0
	if size > 0 {
		p.frame(size)
	}
	for i := range p.n {
		off := int(binary.LittleEndian.Uint16(old[ptrSize*i:])) << 3
		n := itemSize(int(binary.LittleEndian.Uint16(old[off+26:])))
		p.low -= n
		p.live += n
		copy(p.buf[p.low:], old[off:off+n])
		key := p.keyOf(p.low)
		p.setPtr(i, p.low, key.part(p.skip))
	}
	block.FreeBuf(old)
}

// insert adds an item at pos. There must be room.
func (p *page) insert(pos int, it *item) {
	copy(p.buf[ptrSize*(pos+1):ptrSize*(p.n+1)], p.buf[ptrSize*pos:ptrSize*p.n])
	p.n++
	p.place(pos, it)
}

// replace gives item pos new contents; its key must be the same. There must be
// room unless the new value is not larger than the old one.
func (p *page) replace(pos int, it *item) {
	p.uncount(pos)
	old := p.sizeAt(pos)
	p.live -= old
	if itemSize(len(it.val)) <= old {
		off := p.off(pos)
		p.write(off, it)
		p.count(it)
		return
	}
	p.place(pos, it)
}

// place writes the item to fresh space and sets pointer pos to it.
func (p *page) place(pos int, it *item) {
	p.low -= itemSize(len(it.val))
	if invariants.Enabled {
		invariants.Check(p.low >= ptrSize*p.n, "item page overflow: low %d with %d items", p.low, p.n)
	}
	p.setPtr(pos, p.low, it.key.part(p.skip))
	p.write(p.low, it)
	p.count(it)
}

func (p *page) write(off int, it *item) {
	copy(p.buf[off+itemHdr:], it.val)
	b := (*[itemHdr]byte)(p.buf[off:])
	binary.LittleEndian.PutUint64(b[:], it.key.a)
	binary.LittleEndian.PutUint64(b[8:], it.key.b)
	binary.LittleEndian.PutUint64(b[16:], it.key.c)
	binary.LittleEndian.PutUint64(b[24:], it.key.d|uint64(it.flags)<<32|uint64(len(it.val))<<16)
	binary.LittleEndian.PutUint64(b[32:], it.seq)
}

// count adds an item that was written to the sums.
func (p *page) count(it *item) {
	n := itemSize(len(it.val))
	p.live += n
	if it.flags&itemDirty != 0 {
		p.dirty++
		p.bytes += n
	}
}

// uncount takes item pos out of the sums of dirty items.
func (p *page) uncount(pos int) {
	if p.flagsAt(pos)&itemDirty != 0 {
		p.dirty--
		p.bytes -= p.sizeAt(pos)
	}
}

// remove drops item pos.
func (p *page) remove(pos int) {
	p.uncount(pos)
	n := p.sizeAt(pos)
	p.live -= n
	if p.off(pos) == p.low {
		p.low += n
	}
	copy(p.buf[ptrSize*pos:ptrSize*p.n], p.buf[ptrSize*(pos+1):ptrSize*p.n])
	p.n--
}

// markClean makes the page clean after a commit: dirty items become persistent,
// deletions and deltas are removed. It returns by how many bytes the frame shrank.
func (p *page) markClean() (freed int) {
	kept := 0
	p.live = 0
	for i := range p.n {
		off := p.off(i)
		if f := p.buf[off+28]; f&itemDirty != 0 {
			if f&(itemDeletion|itemDelta) != 0 {
				continue
			}
			p.buf[off+28] = itemPersistent
		}
		p.live += p.sizeAt(i)
		if kept < i {
			copy(p.buf[ptrSize*kept:][:ptrSize], p.buf[ptrSize*i:])
		}
		kept++
	}
	p.n, p.dirty, p.bytes = kept, 0, 0
	return p.trim()
}

// trim gives memory back when little of the frame is used.
func (p *page) trim() (freed int) {
	was := len(p.buf)
	if p.n == 0 {
		p.reframe(0)
		return was
	}
	need, frame := p.need(), was
	for frame > minFrame && need <= frame/2-frame/8 {
		frame /= 2
	}
	if frame < was {
		p.reframe(frame)
	}
	return was - frame
}

// splitPos chooses where a full page is split to make room for k: before the
// first item of the returned position, and at which key. Keys that grow leave
// full pages behind.
func (p *page) splitPos(k *pkey) (pos int, at pkey) {
	pos, found := p.search(k)
	if !found && pos >= p.n-p.n/8 {
		return pos, *k
	}
	sum := 0
	for pos = 0; pos < p.n-1 && sum < p.live/2; pos++ {
		sum += p.sizeAt(pos)
	}
	if pos = max(pos, 1); pos >= p.n {
		return pos, *k
	}
	return pos, p.keyAt(pos)
}

// splitAt moves the items from pos on to a new page that starts at key at. grown is by
// how many bytes frames grew in sum. The caller holds itemCache.mu for writing.
func (p *page) splitAt(pos int, at pkey) (right *page, grown int) {
	right = &page{start: at, end: p.end, dirtyIdx: -1}
	right.used.Store(p.used.Load())
	p.end = at.dec()
	need := 0
	for i := pos; i < p.n; i++ {
		need += p.sizeAt(i) + ptrSize
	}
	if need > 0 {
		grown = frameFor(need + need/8)
		right.frame(grown)
	}
	var it item
	for i := pos; i < p.n; i++ {
		p.load(i, &it)
		right.insert(right.n, &it)
	}
	for p.n > pos {
		p.remove(p.n - 1)
	}
	freed := p.trim()
	if freed == 0 && need > 0 {
		p.reframe(len(p.buf)) // the keys that are left have more in common
	}
	return right, grown - freed
}

// frameFor is the size of the smallest frame that holds need bytes.
func frameFor(need int) int {
	size := minFrame
	for size < need && size < maxFrame {
		size *= 2
	}
	return size
}

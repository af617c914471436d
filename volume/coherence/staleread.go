// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sort"
	"sync"
	"time"

	"scoutfs/format"
)

// The kernel does not lock pages for a WRITE: it has stored the data in them before, or has dropped
// them if the handle bypasses the page cache. A READ that is served before the data is in the file
// can fill pages with the old data, and nothing would correct them. This happens if a revocation
// drops the pages while the WRITE is under way, or if the WRITE bypasses them. So pages that were
// read while the WRITE was under way are dropped before its reply. The kernel cannot have locked
// them for the WRITE, since it could read them. This is not certain for pages that were read just
// before the WRITE arrived: if dropping them takes long, the kernel waits for the reply. A READ
// that has ended also keeps its pages locked until its own reply, so the WRITE first waits for
// that.

// Transfer is a READ of pages or a WRITE that is being served. The caller provides its memory.
type Transfer struct {
	shard     *transferShard
	ino       format.Ino
	tid       int32  // the thread that sent it
	unique    uint64 // the kernel's number of the request, if it is a read
	off, n    int64  // the offset and the length that the kernel sent
	from, to  int64  // rounded to whole pages
	write     bool
	bypass    bool      // a write that bypasses the kernel's pages
	append    bool      // a write with bypass that goes to the end of the file
	sizeAsked time.Time // when a read began to wait for the size of an overlong file

	follows bool          // an append that has met an earlier part of the same call
	served  chan struct{} // closed by End; nil if no task waits

	isPlaced bool   // the flags of a write's caller are known; see placement.go
	fileSize int64  // the size that the write has found
	losses   uint32 // those of the file's doubtfulEnd at that time

	patch patch // see [Cache.protect]

	waiting bool // it waits for offline data now
	waited  bool // it waits or has waited for offline data

	isEarly     bool      // an append has landed before its offset
	sawOverlong bool      // a read has found that the size is too great, or may become so
	blocked     lateWrite // a read has given way to this write, which may be waiting for its pages
	gaveUp      bool      // a read has waited for too long

	readDuring, readBefore byteRange // what was read since a write began, and just before
}

func (t *Transfer) isReadOf(ino format.Ino, thread int32) bool {
	return t.ino == ino && t.tid == thread && !t.write
}

// byteRange is the bytes [from, to) of a file. It is empty if to is 0.
type byteRange struct{ from, to int64 }

func (r byteRange) overlaps(x byteRange) bool { return r.from < x.to && x.from < r.to }

// extend makes r the smallest range that contains r and x.
func (r *byteRange) extend(x byteRange) {
	if x.to == 0 {
		return
	}
	if r.to == 0 {
		*r = x
	}
	*r = byteRange{min(r.from, x.from), max(r.to, x.to)}
}

// transfers are the READs and WRITEs that are being served, sharded by inode number.
type transfers [64]transferShard

func (a *transfers) shard(ino format.Ino) *transferShard { return &a[ino%format.Ino(len(a))] }

type transferShard struct {
	mu         sync.Mutex
	list       []*Transfer                // sorted by thread; guarded by mu
	writes     []*Transfer                // the part of list that writes; guarded by mu
	changed    chan struct{}              // closed by notifyLocked; nil if no task waits; guarded by mu
	replying   []*Transfer                // rereads whose replies the kernel does not have yet; guarded by mu
	replied    chan struct{}              // closed when one of them has it; nil if no task waits; guarded by mu
	rereads    map[format.Ino]reread      // guarded by mu
	written    map[format.Ino]writtenFile // guarded by mu
	patches    []*patch                   // guarded by mu
	writebacks []writeback                // guarded by mu
	failed     []failedPages              // oldest first; guarded by mu
	stats      []*ownStat                 // guarded by mu
	scratch    writtenFile                // guarded by mu
}

// ofThreadLocked returns the transfers of a thread, and where they begin in the list. Thousands of
// reads may wait for one file, so a read must not look at all others.
func (s *transferShard) ofThreadLocked(thread int32) (own []*Transfer, start int) {
	start = sort.Search(len(s.list), func(i int) bool { return s.list[i].tid >= thread })
	end := sort.Search(len(s.list), func(i int) bool { return s.list[i].tid > thread })
	return s.list[start:end], start
}

// Read is a READ request for pages.
type Read struct {
	Unique uint64 // the kernel numbers its requests in ascending order
	Ino    format.Ino
	Thread int32
	Off, N int64 // bytes
}

// BeginRead notes a READ of pages, before it asks for the cluster lock.
func (k *Cache) BeginRead(t *Transfer, r Read) {
	*t = Transfer{ino: r.Ino, tid: r.Thread, unique: r.Unique}
	k.NoteLoss(r.Ino)
	k.transfers.begin(t, r.Off, r.N)
}

// begin adds t for n bytes at off, and returns it.
func (a *transfers) begin(t *Transfer, off, n int64) *Transfer {
	t.off, t.n = off, n
	t.from, t.to = off&^(pageSize-1), (off+n+pageSize-1)&^(pageSize-1)
	s := a.shard(t.ino)
	t.shard = s
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.write {
		for _, x := range s.list {
			t.addStale(x, &t.readDuring)
			t.follows, x.follows = t.follows || x.precedes(t), x.follows || t.precedes(x)
		}
		s.writes = append(s.writes, t)
	} else {
		for _, x := range s.writes {
			x.addStale(t, &x.readDuring)
		}
		s.endOutdatedPatchesLocked(t)
	}
	s.addRereadLocked(t)
	own, start := s.ofThreadLocked(t.tid)
	s.list = slices.Insert(s.list, start+len(own), t)
	return t
}

// addStale extends stale by the pages that w writes and r reads.
func (w *Transfer) addStale(r *Transfer, stale *byteRange) {
	x := byteRange{max(w.from, r.from), min(w.to, r.to)}
	if w.ino == r.ino && w.write && !r.write && x.from < x.to {
		stale.extend(x)
	}
}

// End must be called before the reply. If it returns true, [Transfer.Replied] must follow when the
// kernel has the reply. The memory of t is free afterwards.
func (t *Transfer) End() (follow bool) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	own, start := s.ofThreadLocked(t.tid)
	i := start + slices.Index(own, t)
	s.list = slices.Delete(s.list, i, i+1)
	s.noteEndLocked(t)
	if t.served != nil {
		close(t.served)
	}
	if t.waited {
		s.notifyLocked()
	}
	if t.write {
		s.writes = slices.DeleteFunc(s.writes, func(x *Transfer) bool { return x == t })
		s.removePatchLocked(&t.patch)
		t.patch = patch{}
		if f, ok := s.written[t.ino]; ok {
			f.late = t.asLateWrite()
			s.written[t.ino] = f
		}
		return false
	}
	s.noteReadLocked(t)
	if _, ok := s.rereads[t.ino]; !ok {
		return false
	}
	s.replying = append(s.replying, t)
	return true
}

// servedLocked returns a channel that [Transfer.End] closes.
func (t *Transfer) servedLocked() <-chan struct{} {
	if t.served == nil {
		t.served = make(chan struct{})
	}
	return t.served
}

// Replied follows the reply to a READ if [Transfer.End] has asked for that.
func (t *Transfer) Replied() {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replying = slices.DeleteFunc(s.replying, func(x *Transfer) bool { return x == t })
	if s.replied != nil {
		close(s.replied)
		s.replied = nil
	}
}

// nextReply returns a channel that is closed by the next reply, or nil if no READ of pages in x is
// about to send its reply.
func (a *transfers) nextReply(ino format.Ino, x byteRange) <-chan struct{} {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	overlaps := func(t *Transfer) bool { return t.ino == ino && t.to > x.from && t.from < x.to }
	if !slices.ContainsFunc(s.replying, overlaps) {
		return nil
	}
	if s.replied == nil {
		s.replied = make(chan struct{})
	}
	return s.replied
}

// stale returns the pages of a write that were read since it began, and just before.
func (t *Transfer) stale() (during, before byteRange) {
	t.shard.mu.Lock()
	defer t.shard.mu.Unlock()
	if l := t.locked(); t.waited && l.to > 0 { // invalidations have left that page out
		t.readBefore.extend(l)
	}
	return t.readDuring, t.readBefore
}

// bypassingWrite returns the first page of the writes of an inode that are being served and bypass
// the kernel's pages.
func (a *transfers) bypassingWrite(ino format.Ino) (from int64, ok bool) {
	return a.firstWrite(ino, func(t *Transfer) bool { return t.bypass })
}

// hasStaleBuffered reports whether a buffered write may be waiting for the pages of a READ.
func (a *transfers) hasStaleBuffered(ino format.Ino) bool {
	_, has := a.firstWrite(ino, func(t *Transfer) bool { return !t.bypass && t.readDuring.to > 0 })
	return has
}

func (a *transfers) firstWrite(ino format.Ino, counts func(*Transfer) bool) (from int64, ok bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	from = maxOffset
	for _, t := range s.list {
		if t.ino == ino && counts(t) {
			from, ok = min(from, t.from), true
		}
	}
	return from, ok
}

// IsReading reports whether pages of the bytes [from, to) are being read for a thread.
func (k *Cache) IsReading(ino format.Ino, thread int32, from, to int64) bool {
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.ofThreadLocked(thread)
	return slices.ContainsFunc(own, func(t *Transfer) bool {
		return t.isReadOf(ino, thread) && t.to > from && t.from < to
	})
}

// HasLaterRead reports whether a READ is being served that a thread has sent after the request
// unique.
func (k *Cache) HasLaterRead(ino format.Ino, thread int32, unique uint64) bool {
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.ofThreadLocked(thread)
	return slices.ContainsFunc(own, func(t *Transfer) bool { return t.ino == ino && t.unique > unique })
}

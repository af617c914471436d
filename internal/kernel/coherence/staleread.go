// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"sync/atomic"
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

// deliveryTime is how long a request may take from the kernel's page cache to its handler, unless
// the host is busy. bypass.go and redrop.go have the rules for a WRITE that takes longer.
const deliveryTime = 50 * time.Millisecond

// Transfer is a READ of pages or a WRITE that is being served. The caller provides its memory.
type Transfer struct {
	shard    *transferShard
	ino      format.Ino
	tid      int32  // the thread that sent it
	unique   uint64 // of a read: the kernel's number of the request
	off, n   int64  // as the kernel sent them
	from, to int64  // rounded to whole pages
	write    bool
	bypass   bool      // a write that bypasses the kernel's pages
	append   bool      // a write with bypass that goes to the end of the file
	ended    time.Time // set for a read in recentReads
	sizeDue  time.Time // when a read stops waiting for the size of an overlong file

	follows bool          // an append that has met an earlier part of the same call
	served  chan struct{} // closed by End; nil if no task waits

	data    []byte // see [Cache.Protect]
	dataOff int64

	waiting bool // it waits for offline data now
	waited  bool // it waits or has waited for offline data

	readDuring, readBefore byteRange // of a write: what was read since it began, and just before
}

// byteRange is the bytes [from, to) of a file. It is empty if to is 0.
type byteRange struct{ from, to int64 }

// extend makes r the smallest range that contains r and x.
func (r *byteRange) extend(x byteRange) {
	if r.to == 0 {
		*r = x
	}
	*r = byteRange{min(r.from, x.from), max(r.to, x.to)}
}

// transfers are the READs and WRITEs that are being served, sharded by inode number.
type transfers [64]transferShard

func (a *transfers) shard(ino format.Ino) *transferShard { return &a[ino%format.Ino(len(a))] }

type transferShard struct {
	dropped, read atomic.Int64 // when pages were last dropped and read, in nanoseconds

	mu          sync.Mutex
	list        []*Transfer                // +checklocks:mu
	changed     chan struct{}              // closed by notifyLocked; nil if no task waits; +checklocks:mu
	recentReads []Transfer                 // reads that ended soon after pages were dropped; +checklocks:mu
	replying    []*Transfer                // such reads, whose replies the kernel does not have yet; +checklocks:mu
	replied     chan struct{}              // closed when one of them has it; nil if no task waits; +checklocks:mu
	rereads     map[format.Ino]reread      // +checklocks:mu
	written     map[format.Ino]writtenFile // +checklocks:mu
	writebacks  []writeback                // +checklocks:mu
	lastWrites  []lastWrite                // at most one for each file; +checklocks:mu
	swept       time.Time                  // when old rereads were last removed; +checklocks:mu
}

// isRecent reports whether a request that the kernel sent before the time at, in nanoseconds, may
// still be on its way.
func isRecent(at *atomic.Int64) bool { return time.Now().UnixNano()-at.Load() < int64(deliveryTime) }

// noteDrop records that pages of an inode are being dropped.
func (a *transfers) noteDrop(ino format.Ino) {
	a.shard(ino).dropped.Store(time.Now().UnixNano())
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
	for _, x := range s.list {
		if t.write {
			t.addStale(x, &t.readDuring)
			t.follows, x.follows = t.follows || x.precedes(t), x.follows || t.precedes(x)
		} else {
			x.addStale(t, &x.readDuring)
		}
	}
	if len(s.recentReads) > 0 {
		s.recentReads = slices.DeleteFunc(s.recentReads, func(x Transfer) bool {
			return time.Since(x.ended) > deliveryTime
		})
		for i := range s.recentReads {
			t.addStale(&s.recentReads[i], &t.readBefore)
		}
	}
	s.addRereadLocked(t)
	if t.write {
		s.noteReturnLocked(t.ino)
	}
	s.list = append(s.list, t)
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
	i := slices.Index(s.list, t)
	last := len(s.list) - 1
	s.list[i], s.list[last] = s.list[last], nil
	s.list = s.list[:last]
	s.noteEndLocked(t)
	if t.served != nil {
		close(t.served)
	}
	if t.waited {
		s.notifyLocked()
	}
	if t.write {
		t.data = nil
		s.noteReplyLocked(t)
		return false
	}
	s.noteReadLocked(t)
	s.read.Store(time.Now().UnixNano())
	if isRecent(&s.dropped) {
		t.ended = time.Now()
		s.recentReads = append(s.recentReads, *t)
	} else if r, ok := s.rereads[t.ino]; !ok || s.hasExpiredLocked(t.ino, r) {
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

// readRecently reports whether pages of an inode were read a moment ago.
func (a *transfers) readRecently(ino format.Ino) bool { return isRecent(&a.shard(ino).read) }

// droppedRecently reports whether pages of an inode were dropped a moment ago.
func (a *transfers) droppedRecently(ino format.Ino) bool { return isRecent(&a.shard(ino).dropped) }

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

// droppingWrite does the same for all writes that may wait for the pages of a READ.
func (a *transfers) droppingWrite(ino format.Ino) (from int64, ok bool) {
	return a.firstWrite(ino, func(t *Transfer) bool { return t.bypass || t.readDuring.to > 0 })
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
	return slices.ContainsFunc(s.list, func(t *Transfer) bool {
		return t.ino == ino && t.tid == thread && !t.write && t.to > from && t.from < to
	})
}

// HasLaterRead reports whether a READ is being served that a thread has sent after the request
// unique.
func (k *Cache) HasLaterRead(ino format.Ino, thread int32, unique uint64) bool {
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.list, func(t *Transfer) bool {
		return t.ino == ino && t.tid == thread && t.unique > unique
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// A request that waits for offline data may wait for hours, and the kernel keeps a page locked for
// it: the page that is read, or the last page of a write that fills a part of it. An invalidation
// must not wait for that page: other mounts need the lock of the inode, and the archive software
// opens the file to stage its data. So these pages are left out. The request acquires the cluster
// lock again when it continues. A write that waits for free space counts as such a request.
//
// The kernel also reads ahead in the background, with few requests at a time for a whole mount.
// Such a read fails if the data is offline, and the kernel then sends a READ of the one page that a
// program needs. failedpages.go deals with the other pages.

// Asleep is called when the request begins to wait, without any lock, and when it continues.
func (t *Transfer) Asleep(is bool) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	t.waiting, t.waited = is, true
	if is {
		s.notifyLocked()
	}
}

// notifyLocked wakes the tasks that drop pages: a request has begun to wait, or one that waited has
// ended.
func (s *transferShard) notifyLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// locked returns the pages that the kernel keeps locked for t.
func (t *Transfer) locked() byteRange {
	switch {
	case !t.write:
		return byteRange{t.from, t.to}
	case t.bypass || t.off+t.n == t.to && t.off <= t.to-pageSize:
		return byteRange{}
	}
	return byteRange{t.to - pageSize, t.to}
}

// maxOffset is behind the end of all files.
const maxOffset = 1<<63 - 1

// unlocked returns the parts of ranges, which are in order, that are not locked for requests that
// wait or have waited for offline data. continued is what is locked for those that have continued.
// The channel is closed when the result may have changed.
func (a *transfers) unlocked(
	ino format.Ino, ranges []byteRange,
) (free, continued []byteRange, changed <-chan struct{}) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	var waited []*Transfer
	for _, t := range s.list {
		if t.ino == ino && t.waited && t.locked().to > 0 {
			waited = append(waited, t)
		}
	}
	slices.SortFunc(waited, func(a, b *Transfer) int { return cmp.Compare(a.locked().from, b.locked().from) })
	for _, x := range ranges {
		for len(waited) > 0 && waited[0].locked().from < x.to {
			l, waiting := waited[0].locked(), waited[0].waiting
			waited = waited[1:]
			if l.to <= x.from {
				continue
			}
			if x.from < l.from {
				free = append(free, byteRange{x.from, l.from})
			}
			if !waiting {
				continued = append(continued, l)
			}
			x.from = l.to
		}
		if x.from < x.to {
			free = append(free, x)
		}
	}
	return free, continued, s.changed
}

// dropPages invalidates the attributes of an inode and its pages in x, except those that are locked
// for requests that wait for offline data. It waits for other locked pages. A notification that
// waits in the kernel cannot be cancelled, so none is sent for pages of requests that may wait
// again.
func (k *Cache) dropPages(ino format.Ino, x byteRange) (known bool) {
	ended, left := new(endedAttempts), make(chan struct{})
	defer close(left)
	for todo := []byteRange{x}; ; {
		a := new(dropAttempt)
		a.free, a.continued, a.changed = k.transfers.unlocked(ino, todo)
		k.tasks.Go(func() {
			k.dropRanges(ino, a, left)
			ended.add(a)
		})
		if done := k.awaitAttempt(ino, a, ended); done == nil {
			todo = append(slices.Clone(a.free[a.at.Load():]), a.continued...)
			slices.SortFunc(todo, func(a, b byteRange) int { return cmp.Compare(a.from, b.from) })
		} else if todo = done.continued; len(todo) == 0 {
			return done.known
		} else {
			k.tasks.Wait(noLimit, done.changed, nil)
			k.tasks.Wait(PagePoll, nil, nil)
		}
	}
}

// dropAttempt is the notifications for the ranges that were free at one moment.
type dropAttempt struct {
	free, continued []byteRange
	changed         <-chan struct{}
	at              atomic.Int32 // index in free of the notification that is under way
	known           bool         // the result
}

// endedAttempts are the attempts that have finished, and whose results are still to be taken.
type endedAttempts struct {
	mu    sync.Mutex
	list  []*dropAttempt // guarded by mu
	added chan struct{}  // closed by add; nil if no task waits; guarded by mu
}

func (e *endedAttempts) add(a *dropAttempt) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, a)
	if e.added != nil {
		close(e.added)
		e.added = nil
	}
}

// take removes the first attempt. If there is none, it returns a channel that the next one closes.
func (e *endedAttempts) take() (*dropAttempt, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.list) == 0 {
		e.added = make(chan struct{})
		return nil, e.added
	}
	a := e.list[0]
	e.list = e.list[1:]
	return a, nil
}

// await is take, but waits for an attempt until limit has passed or changed is closed.
func (e *endedAttempts) await(tasks Tasks, limit time.Duration, changed <-chan struct{}) *dropAttempt {
	a, added := e.take()
	if a == nil {
		tasks.Wait(limit, added, changed)
		a, _ = e.take()
	}
	return a
}

// awaitAttempt returns a or an earlier attempt when that has ended, or nil if a may be blocked by a
// request that has begun to wait.
func (k *Cache) awaitAttempt(ino format.Ino, a *dropAttempt, ended *endedAttempts) *dropAttempt {
	for changed := a.changed; ; {
		if done := ended.await(k.tasks, noLimit, changed); done != nil {
			return done
		}
		pause := min(time.Duration(len(a.free))*PagePoll, lastPoll) // each blocked attempt occupies a thread
		if done := ended.await(k.tasks, pause, nil); done != nil {
			return done
		}
		if len(a.free) == 0 {
			changed = nil
			continue
		}
		rest := a.free[a.at.Load():]
		var free []byteRange
		if free, _, changed = k.transfers.unlocked(ino, rest); !slices.Equal(free, rest) {
			return nil
		}
	}
}

// dropRanges sends the notifications of an attempt, until no caller is left that waits for them.
func (k *Cache) dropRanges(ino format.Ino, a *dropAttempt, left <-chan struct{}) {
	if len(a.free) == 0 {
		a.known = k.conn.InvalInode(ino, -1, 0)
	}
	for i, x := range a.free {
		if syncs.IsClosed(left) {
			return
		}
		a.at.Store(int32(i))
		a.known = k.sendDrop(ino, x)
	}
}

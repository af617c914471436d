// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// No notification lowers a size, or changes a mode or an owner. Only a reply does, so the daemon
// calls stat itself, while the request that needs the result keeps the cluster lock. The GETATTR of
// that stat needs no lock, and no revocation can make the kernel ignore its reply.
//
// A stat that lowers the size then clears the last page behind the end, and waits while that page
// is locked. So the daemon watches the kernel's copy, and does not wait for the stat to return.

// Correction asks for the kernel's copy of an inode to be corrected.
type Correction struct {
	Ino     format.Ino
	Thread  int32                 // whose request waits
	ForRead bool                  // that request is a READ of pages that ends early
	Inode   func() (Inode, error) // reads the inode anew
	// KeepOpen has READs of the file served until end is called, even during a revocation.
	KeepOpen func() (end func())
}

// Corrected describes the kernel's copy after a [Correction]. The zero value stands for a failure.
type Corrected struct {
	Size      uint64 // never exceeds the size of the file
	HasAccess bool   // the mode and the owner are right
	Lasts     bool   // no write can still make the size too great
}

// maxStats is how many replies the kernel may ignore in one correction. It ignores all of them
// during a call that changes the size, and that call may be waiting for the cluster lock.
const maxStats = 8

// ownStat is a call of stat that the daemon is making.
type ownStat struct {
	ino      format.Ino
	returned chan struct{}

	// The mutex of the shard guards the rest.
	lowers      bool      // the reply has a lower size
	size        int64     // that size
	clears      byteRange // the bytes that it clears in the last page
	isOvertaken bool      // the cluster lock has gone since
}

// correction is a [Correction] that is under way.
type correction struct {
	Correction
	mu    sync.Mutex // held during calls of Inode
	ended bool       // the cluster lock may be gone; guarded by mu
}

// target returns what a copy has to become. A greater size is left to a notification, which clears
// no page.
func (c *correction) target(have Inode) (want Inode, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return want, false
	}
	want, err := c.Inode()
	if !want.Regular || want.Size > have.Size {
		want.Size = have.Size
	}
	return want, err == nil
}

func (c *correction) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
}

// Correct implements [Kernel].
func (k *Cache) Correct(asked Correction) Corrected {
	c := &correction{Correction: asked}
	defer c.end()
	if c.ForRead {
		k.NoteSize(c.Ino, 0) // the reply to the READ can lower the size too
	}
	file, ok := k.conn.Open(c.Ino, c.Thread)
	if !ok {
		return Corrected{}
	}
	defer file.Close()
	if c.ForRead {
		k.transfers.forgetWaits(c.Ino, c.Thread)
	}
	var running <-chan struct{}
	for began, stats := time.Now(), 0; !correctWait.IsOver(began); k.tasks.Wait(kernelPoll, running, nil) {
		wasIgnored := running != nil && syncs.IsClosed(running) // matters only if the copy is still wrong
		reach := k.transfers.reach(c.Ino)
		have, late, err := k.lookAtCopy(c.Ino, file)
		want, ok := c.target(have)
		switch {
		case err != nil || !ok:
			return Corrected{}
		case have.Size == want.Size && (have.Access == want.Access || have.Access == Access{}):
			if c.ForRead && late.end > 0 && c.endsBy(late.end-1) { // the file was cut since that write
				k.transfers.noteOverlong(c.Ino, c.Thread)
			}
			return Corrected{Size: have.Size, HasAccess: have.Access == want.Access, Lasts: reach <= have.Size}
		case k.givesUp(c, running == nil && stats >= k.maxStats):
			abandonedCorrections.Add(1)
			k.conn.InvalInode(c.Ino, -1, 0) // otherwise the thread of the request could clear a page
			return Corrected{}
		case wasIgnored:
			running = nil
		case running == nil:
			running = k.startStat(c, file)
			stats++
		}
	}
	return Corrected{}
}

// givesUp decides about a copy that is still wrong. A READ would show zeros, so it gives up only
// for writes that may be waiting for its pages, and [Cache.AwaitTrueSize] follows.
func (k *Cache) givesUp(c *correction, allIgnored bool) bool {
	if !c.ForRead || !allIgnored {
		return allIgnored
	}
	if !k.transfers.hasStaleBuffered(c.Ino) {
		return false
	}
	k.transfers.noteOverlong(c.Ino, c.Thread)
	return true
}

// startStat returns a channel that is closed when the stat has returned.
func (k *Cache) startStat(c *correction, file File) <-chan struct{} {
	own := k.transfers.beginStat(c.Ino)
	file.Hold()
	end := c.KeepOpen()
	k.tasks.Go(func() {
		file.Stat(func(have Inode) (Inode, bool) {
			want, ok := c.target(have)
			if ok && want.Size < have.Size {
				k.NoteSize(c.Ino, want.Size)
				k.transfers.noteClear(own, int64(want.Size))
			}
			return want, ok
		})
		end()
		file.Close()
		if x := k.transfers.endStat(own); x.to > 0 && !c.endsBy(x.from) {
			k.invalidatePages(c.Ino, x) // the stat may have cleared new bytes
		}
	})
	return own.returned
}

// endsBy reports whether the file is known to have at most size bytes.
func (c *correction) endsBy(size int64) bool {
	now, ok := c.target(Inode{Size: maxOffset})
	return ok && int64(now.Size) <= size
}

// tailOf returns the rest of the page in which a file ends.
func tailOf(size int64) byteRange {
	if size%pageSize == 0 {
		return byteRange{}
	}
	return byteRange{size, min(size|(pageSize-1), maxOffset-1) + 1}
}

func (a *transfers) beginStat(ino format.Ino) *ownStat {
	own := &ownStat{ino: ino, returned: make(chan struct{})}
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats = append(s.stats, own)
	return own
}

func (a *transfers) endStat(own *ownStat) (cleared byteRange) {
	s := a.shard(own.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats = slices.DeleteFunc(s.stats, func(x *ownStat) bool { return x == own })
	close(own.returned)
	return own.clears
}

// AwaitStats precedes what may extend a file, and waits for the daemon's present calls of stat,
// which could clear the new bytes.
func (k *Cache) AwaitStats(ino format.Ino) { k.awaitStats(ino, clearWait, anyStat) }

func anyStat(*ownStat) bool      { return true }
func isClearing(x *ownStat) bool { return x.clears.to > 0 }

// awaitStats reports whether the present stats that count have returned in time.
func (k *Cache) awaitStats(ino format.Ino, limit *Limit, counts func(*ownStat) bool) bool {
	for _, returned := range k.transfers.findStats(ino, counts) {
		if !limit.await(k.tasks, returned) {
			return false
		}
	}
	return true
}

// findStats returns the channels that are closed when the present stats that count have returned.
func (a *transfers) findStats(ino format.Ino, counts func(*ownStat) bool) (running []chan struct{}) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.stats {
		if x.ino == ino && counts(x) {
			running = append(running, x.returned)
		}
	}
	return running
}

// overtakeStats notes that the cluster lock goes before the present stats of a file have returned.
// A revocation cannot wait for a stat whose page belongs to a READ that waits for offline data.
func (a *transfers) overtakeStats(ino format.Ino) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.stats {
		x.isOvertaken = x.isOvertaken || x.ino == ino
	}
}

// WouldBeCleared precedes the reply to a READ of pages whose data ends at end. It reports whether
// an overtaken stat will clear some of that data, which a mapping would then store. The READ has to
// fail, since the stat may be waiting for its page.
func (k *Cache) WouldBeCleared(t *Transfer, end int64) bool {
	clearsData := func(x *ownStat) bool { return x.isOvertaken && x.lowers && x.size < end }
	return !k.awaitStats(t.ino, clearWait, clearsData)
}

// reach returns the size to which writes may still raise the kernel's copy. The kernel does that
// when the writing thread continues, whatever size it has been told since.
func (a *transfers) reach(ino format.Ino) uint64 {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	end := s.written[ino].late.end
	for _, t := range s.writes {
		if t.ino == ino {
			end = max(end, t.off+t.n)
		}
	}
	return uint64(end)
}

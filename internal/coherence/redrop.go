// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"time"

	"scoutfs/format"
)

// On a busy host a WRITE may be on its way for longer than deliveryTime. If a revocation drops its
// pages meanwhile, they are read again without its data. The kernel sends the buffered WRITEs of a
// file one after the other, so only the first one after a revocation can be that late. It drops all
// of its pages that were read since.

// rereadTime is how long a revocation is remembered if no WRITE follows.
const rereadTime = 10 * time.Second

// reread is what was read of a file since all its pages were dropped.
type reread struct {
	at      time.Time // when the last drop began
	active  int       // drops that are under way
	earlier byteRange // read before the drops that are under way
	since   byteRange
}

// beginDrop and endDrop enclose the invalidation of all pages of an inode.
func (a *transfers) beginDrop(ino format.Ino) {
	s, now := a.shard(ino), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rereads == nil {
		s.rereads = make(map[format.Ino]reread)
	}
	if now.Sub(s.swept) > rereadTime {
		s.swept = now
		maps.DeleteFunc(s.rereads, func(_ format.Ino, r reread) bool {
			return r.active == 0 && now.Sub(r.at) > rereadTime
		})
	}
	r := s.rereads[ino]
	s.rereads[ino] = reread{at: now, active: r.active + 1, earlier: r.all()}
}

func (a *transfers) endDrop(ino format.Ino) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rereads[ino]
	if r.active--; r.active == 0 {
		r.earlier = byteRange{}
	}
	s.rereads[ino] = r
}

func (r reread) all() byteRange {
	if r.since.to > 0 {
		r.earlier.extend(r.since)
	}
	return r.earlier
}

// addRereadLocked marks the pages of a buffered WRITE that were read since the last drop.
func (s *transferShard) addRereadLocked(w *Transfer) {
	if r, ok := s.rereads[w.ino]; ok && w.write && !w.bypass {
		x := r.all()
		w.addStale(&Transfer{ino: w.ino, from: x.from, to: x.to}, &w.readBefore)
	}
}

// noteEndLocked records a READ that has ended, and forgets a drop that a buffered WRITE has
// followed.
func (s *transferShard) noteEndLocked(t *Transfer) {
	switch r, ok := s.rereads[t.ino]; {
	case !ok:
	case !t.write:
		r.since.extend(byteRange{t.from, t.to})
		s.rereads[t.ino] = r
	case !t.bypass && r.active == 0:
		delete(s.rereads, t.ino)
	}
}

// maxCPULack is how long to wait for a notification that is never found blocked.
const maxCPULack = time.Second

// dropOrBlock drops the pages in x. It returns early if the kernel has one of them locked, and has
// dropped those before it.
func (k *Cache) dropOrBlock(ino format.Ino, x byteRange) {
	send := func() { k.conn.InvalInode(ino, x.from, x.to-x.from) }
	k.threads.Notify(maxCPULack, send, func() bool { return true })
}

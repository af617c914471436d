// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"scoutfs/format"
)

// A WRITE may be on its way for any time. If its pages are dropped meanwhile, they are read again
// without its data. The kernel sends the buffered WRITEs of a file one after the other, so only the
// first one after a drop can be that late. It drops all of its pages that were read since.

// reread is what was read of a file since pages of it were dropped.
type reread struct {
	sending int       // notifications for any pages that are under way
	active  int       // drops of all pages that are under way
	earlier byteRange // read before these drops
	since   byteRange
}

func (r reread) isDropping() bool { return r.active > 0 || r.sending > 0 }

// setRereadLocked keeps the record of a file for as long as a WRITE can follow the drop.
func (s *transferShard) setRereadLocked(ino format.Ino, r reread) {
	if !r.isDropping() && s.written[ino].handles == 0 {
		delete(s.rereads, ino)
		return
	}
	if s.rereads == nil {
		s.rereads = make(map[format.Ino]reread)
	}
	s.rereads[ino] = r
}

// sendDrop is [Conn].InvalInode for the pages in x. It may outlast the drop that it belongs to.
func (k *Cache) sendDrop(ino format.Ino, x byteRange) (known bool) {
	k.transfers.addSending(ino, 1)
	defer k.transfers.addSending(ino, -1)
	if x.to == maxOffset {
		return k.conn.InvalInode(ino, x.from, 0)
	}
	return k.conn.InvalInode(ino, x.from, x.to-x.from)
}

func (a *transfers) addSending(ino format.Ino, n int) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rereads[ino]
	r.sending += n
	s.setRereadLocked(ino, r)
}

// beginDrop and endDrop enclose the invalidation of all pages of an inode.
func (a *transfers) beginDrop(ino format.Ino) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rereads[ino]
	r.active, r.earlier, r.since = r.active+1, r.all(), byteRange{}
	s.setRereadLocked(ino, r)
}

func (a *transfers) endDrop(ino format.Ino) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rereads[ino]
	if r.active--; r.active == 0 {
		r.earlier = byteRange{}
	}
	s.setRereadLocked(ino, r)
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
	case !t.bypass && !r.isDropping():
		delete(s.rereads, t.ino)
	}
}

// dropOrBlock drops the pages in x. It returns early if the kernel has one of them locked, and has
// dropped those before it.
func (k *Cache) dropOrBlock(ino format.Ino, x byteRange) {
	send := func() { k.sendDrop(ino, x) }
	k.conn.Notify(pageWait, send, func() bool { return true })
}

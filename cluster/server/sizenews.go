// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"sync"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// sizeRelay passes the new size of a file from the mount that writes to the others.
// See doc/reference/protocol.md#new-sizes.
type sizeRelay struct {
	mu       sync.Mutex
	watchers [256]watchers           // indexed by group; a lost entry costs a request to all; guarded by mu
	silent   map[format.Rid]struct{} // mounts whose answer is overdue; guarded by mu
}

// watchers are the mounts that used inodes of a group when they were last told a size.
type watchers struct {
	sender format.Rid
	group  uint64
	rids   []format.Rid
}

// relayed is one request and the answers so far. The mutex of the relay guards it.
type relayed struct {
	watchers
	resp    format.NetOpenInoMap
	waiting map[format.Rid]struct{} // nil after the reply
	timer   *time.Timer
	reply   openMapFunc
}

// everyInode is the answer of a mount that gives none.
var everyInode = func() (bits [16]uint64) {
	for i := range bits {
		bits[i] = ^uint64(0)
	}
	return bits
}()

func (r *relayed) add(rid format.Rid, bits [16]uint64) {
	if bits != [16]uint64{} {
		r.rids = append(r.rids, rid)
	}
	for i, b := range bits {
		r.resp.Bits[i] |= b
	}
}

// AnnounceSize tells the other mounts a new size on behalf of the server's own mount, which saves
// that mount a message. It returns the inodes of the group that the other mounts use. ok is false
// if the server has stopped or ctx is done, and the caller then has to tell the next server.
func (s *Server) AnnounceSize(ctx context.Context, news format.SizeNews) (bits [16]uint64, ok bool) {
	answer := make(chan [16]uint64, 1)
	s.passSize(s.o.Rid, news, func(m format.NetOpenInoMap, _ error) { answer <- m.Bits })
	select {
	case bits = <-answer:
		return bits, !s.ending.Load() && s.ctx.Err() == nil // a server that ends may not have told all mounts
	case <-ctx.Done():
		return bits, false
	}
}

// passSize takes a request. It does not block.
func (s *Server) passSize(sender format.Rid, news format.SizeNews, reply openMapFunc) {
	r := &relayed{
		sender: sender, group: uint64(news.Ino) / format.LockGroup,
		resp: format.NetOpenInoMap{Args: news.Args()}, waiting: make(map[format.Rid]struct{}), reply: reply,
	}
	l := &s.sizes
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.watchers[r.group%uint64(len(l.watchers))]
	rids := known.rids
	if !news.Again || known.sender != sender || known.group != r.group {
		rids = queryAll(s.members, (*membership.Table).Greeters)
	}
	for _, rid := range rids {
		if rid == sender || !s.knows(rid) {
			continue
		}
		answered := func(m format.NetOpenInoMap, err error) { l.answered(r, rid, m.Bits, err) }
		if _, silent := l.silent[rid]; !silent && query(s.members, rid, (*membership.Table).IsConnected) &&
			rpc.MountOpenInoMap.Send(s.net(), rid, news.Args(), answered) == nil {
			r.waiting[rid] = struct{}{}
		} else {
			r.add(rid, everyInode)
		}
	}
	if len(r.waiting) == 0 {
		l.finishLocked(r)
	} else {
		r.timer = time.AfterFunc(format.SizeNewsWait, func() { l.expire(r) })
	}
}

func (l *sizeRelay) answered(r *relayed, rid format.Rid, bits [16]uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.silent, rid)
	if r.waiting == nil {
		return
	}
	if err != nil {
		bits = everyInode
	}
	r.add(rid, bits)
	delete(r.waiting, rid)
	if len(r.waiting) == 0 {
		r.timer.Stop()
		l.finishLocked(r)
	}
}

// expire replies without the mounts that have not answered. They are told nothing more until they
// do, so a mount that hangs delays a writer only once.
func (l *sizeRelay) expire(r *relayed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.waiting == nil {
		return
	}
	if l.silent == nil {
		l.silent = make(map[format.Rid]struct{})
	}
	for rid := range r.waiting {
		l.silent[rid] = struct{}{}
		r.add(rid, everyInode)
	}
	l.finishLocked(r)
}

func (l *sizeRelay) finishLocked(r *relayed) {
	r.waiting = nil
	l.watchers[r.group%uint64(len(l.watchers))] = r.watchers
	r.reply(r.resp, nil)
}

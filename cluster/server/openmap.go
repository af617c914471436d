// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"slices"
	"sync"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// openMap finds out which inodes of a group any mount has open.
// See doc/reference/protocol.md#open_ino_map.
type openMap struct {
	s *Server

	mu     sync.Mutex
	asks   map[uint64]*openAsk // keyed by id; guarded by mu
	lastID uint64              // guarded by mu
	held   []*openAsk          // the questions that wait until all mounts are back; guarded by mu
}

// openMapFunc answers an OPEN_INO_MAP request.
type openMapFunc = func(format.NetOpenInoMap, error)

// openAsk is one request and the answers so far.
type openAsk struct {
	rid     format.Rid // the mount that asked
	args    format.NetOpenInoMapArgs
	reply   openMapFunc
	waiting map[format.Rid]struct{}
	bits    [16]uint64
}

func (m *openMap) init(s *Server) {
	m.s = s
	m.asks = make(map[uint64]*openAsk)
}

// request takes an OPEN_INO_MAP request. It does not block.
func (m *openMap) request(rid format.Rid, args format.NetOpenInoMapArgs, reply openMapFunc) {
	a := &openAsk{rid: rid, args: args, reply: reply}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.s.knows(rid) {
		return // it was removed while this was on its way
	}
	if queryAll(m.s.members, (*membership.Table).Ungreeted) {
		m.held = append(m.held, a)
		return
	}
	m.askLocked(a)
}

// release sends what was held back.
func (m *openMap) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	held := m.held
	m.held = nil
	for _, a := range held {
		m.askLocked(a)
	}
}

func (m *openMap) askLocked(a *openAsk) {
	m.lastID++
	id := m.lastID
	a.waiting = make(map[format.Rid]struct{})
	m.asks[id] = a
	args := format.NetOpenInoMapArgs{Group: a.args.Group, ReqID: id}
	for _, rid := range queryAll(m.s.members, (*membership.Table).Greeters) {
		if rid == a.rid {
			continue
		}
		a.waiting[rid] = struct{}{}
		err := rpc.MountOpenInoMap.Send(m.s.net(), rid, args, func(r format.NetOpenInoMap, err error) {
			if !errors.Is(err, syscall.ENOTCONN) && !errors.Is(err, syscall.ECONNABORTED) {
				m.answered(rid, args, r, err)
			}
		})
		if err != nil {
			// The mount is gone; it will be removed, which counts as an answer.
			m.s.o.Log.Debug("open map request not sent", "rid", text.Hex16(rid), "err", err)
		}
	}
	m.finishLocked(id)
}

// answered takes a mount's bits. An error, or an answer that is not to the question,
// counts as if everything was open.
func (m *openMap) answered(rid format.Rid, args format.NetOpenInoMapArgs, r format.NetOpenInoMap, err error) {
	if err != nil || r.Args != args {
		m.s.rare.Error("open map", "wrong open map answer: report this as a bug of that mount", "rid", text.Hex16(rid))
		for i := range r.Bits {
			r.Bits[i] = ^uint64(0)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.asks[args.ReqID]
	if a == nil {
		return
	}
	if _, ok := a.waiting[rid]; !ok {
		return
	}
	for i := range a.bits {
		a.bits[i] |= r.Bits[i]
	}
	delete(a.waiting, rid)
	m.finishLocked(args.ReqID)
}

// finishLocked replies when all mounts have answered.
func (m *openMap) finishLocked(id uint64) {
	a := m.asks[id]
	if len(a.waiting) > 0 {
		return
	}
	delete(m.asks, id)
	a.reply(format.NetOpenInoMap{Args: a.args, Bits: a.bits}, nil)
}

// remove forgets a mount; no request waits for its answer any more.
func (m *openMap) remove(rid format.Rid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = slices.DeleteFunc(m.held, func(a *openAsk) bool { return a.rid == rid })
	for id, a := range m.asks {
		if a.rid == rid {
			delete(m.asks, id)
			continue
		}
		if _, ok := a.waiting[rid]; ok {
			delete(a.waiting, rid)
			m.finishLocked(id)
		}
	}
}

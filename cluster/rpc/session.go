// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"errors"
	"sync"
	"syscall"

	"scoutfs/base/invariants"
	"scoutfs/format"
)

// defaultBacklog bounds the messages that one side keeps for a peer, and the
// pending requests of the peer. It is several times the number
// of locks that a mount may have.
const defaultBacklog = 1 << 19

// maxHeld bounds the same messages in bytes. defaultBacklog messages of locks fit in it.
const maxHeld = 64 << 20

// errBacklog ends the session of a peer that does not process messages.
var errBacklog = errors.New("rpc: peer neither answers nor acknowledges")

// message is a queued message. A request is kept until its response arrives, a
// response until the peer has acknowledged it.
type message struct {
	hdr  format.NetHeader
	data []byte
	done func(resp []byte, err error) // gets the response, if the message is a request

	list       *msgList // the one it is on
	prev, next *message
}

func (m *message) size() int { return headerSize + len(m.data) }

// msgList is a doubly linked list; all its operations take constant time.
type msgList struct {
	head, tail *message
	n, bytes   int
}

func (l *msgList) push(m *message) {
	m.list, m.prev, m.next = l, l.tail, nil
	if l.tail != nil {
		l.tail.next = m
	} else {
		l.head = m
	}
	l.tail = m
	l.n++
	l.bytes += m.size()
}

func (m *message) unlink() {
	l := m.list
	if l == nil {
		return
	}
	if m.prev != nil {
		m.prev.next = m.next
	} else {
		l.head = m.next
	}
	if m.next != nil {
		m.next.prev = m.prev
	} else {
		l.tail = m.prev
	}
	m.list, m.prev, m.next = nil, nil, nil
	l.n--
	l.bytes -= m.size()
}

// call names a request: ids count per sender and not per command, but the
// protocol matches both. era distinguishes the servers of a client.
type call struct {
	era uint16
	id  uint64
	cmd format.NetCmd
}

// session is the state of one side that outlives a socket. Messages of a side have
// increasing seqs. After a socket broke, the side sends all messages again that may not
// have been processed, with their old seqs and in order. The receiver drops duplicates.
//
// The mutex is never held while a callback runs or while a socket is read or
// written. Nothing else is locked under it.
type session struct {
	count   *liveCounters
	backlog int

	mu      sync.Mutex
	wake    *sync.Cond // something to send, or a change of link
	link    *link      // nil while not connected; guarded by mu
	failed  error      // non-nil: no message is queued any more; guarded by mu
	era     uint16     // number of servers that a client was connected to; guarded by mu
	seq     uint64     // last one used; guarded by mu
	id      uint64     // last one used; guarded by mu
	recvSeq uint64     // greatest one received; guarded by mu
	acked   uint64     // greatest own one that the peer received; guarded by mu
	lacks   uint64     // the flags that the greeting of the connected peer lacks; guarded by mu

	queue     msgList           // not sent yet, seqs ascending; guarded by mu
	requests  msgList           // sent, without response, seqs ascending; guarded by mu
	responses msgList           // sent, not acknowledged, seqs ascending; guarded by mu
	pending   map[call]*message // own requests by id (era 0); guarded by mu
	open      map[call]int      // bytes of the peer's requests without response; guarded by mu
	openBytes int               // sum of open; guarded by mu
}

func (s *session) init(c *liveCounters, backlog int) {
	s.count, s.backlog = c, backlog
	s.wake = sync.NewCond(&s.mu)
	s.pending = make(map[call]*message)
	s.open = make(map[call]int)
}

// pushLocked gives the message a seq and queues it. The caller calls send when it has
// released the mutex.
func (s *session) pushLocked(m *message) error {
	if s.failed != nil {
		return s.failed
	}
	if s.queue.n+s.requests.n+s.responses.n >= s.backlog ||
		s.queue.bytes+s.requests.bytes+s.responses.bytes >= maxHeld {
		s.failLocked(errBacklog)
		return s.failed
	}
	s.seq++
	m.hdr.Seq = s.seq
	m.hdr.DataLen = uint16(len(m.data))
	s.queue.push(m)
	return nil
}

// send writes queued messages if the socket takes them at once and no other goroutine
// writes: that saves the time to wake up another goroutine. It never waits; the link's
// writeLoop writes the rest.
func (s *session) send() {
	s.mu.Lock()
	l := s.link
	if l == nil || l.raw == nil || l.busy || len(l.rest) > 0 || s.queue.head == nil {
		s.wake.Broadcast()
		s.mu.Unlock()
		return
	}
	l.busy = true
	b := s.encodeLocked(l.buf[:0])
	s.count.SendBytes.Add(uint64(len(b)))
	s.mu.Unlock()
	s.wrote(l, l.writeNow(l.stream.Seal(b)))
}

// wrote ends a write over l. rest is the unwritten part.
func (s *session) wrote(l *link, rest []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.busy, l.rest = false, rest
	if len(rest) > 0 || s.queue.head != nil {
		s.wake.Broadcast()
	}
}

// failLocked ends the session with an error and closes the socket, which ends its readLoop.
func (s *session) failLocked(err error) {
	if s.failed == nil {
		s.failed = err
	}
	if s.link != nil {
		s.link.kill()
	}
	s.wake.Broadcast()
}

// request queues a request; done is called once unless the request is
// cancelled. data is copied.
func (s *session) request(cmd format.NetCmd, data []byte, done func([]byte, error)) (*message, error) {
	if len(data) > format.NetMaxData {
		return nil, syscall.EMSGSIZE
	}
	m := &message{done: done, data: append([]byte(nil), data...)}
	m.hdr.Cmd = cmd
	defer s.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	if flagOf(cmd)&s.lacks != 0 {
		return nil, syscall.EOPNOTSUPP
	}
	m.hdr.ID = s.id + 1
	if err := s.pushLocked(m); err != nil {
		return nil, err
	}
	s.id++
	s.pending[call{id: m.hdr.ID, cmd: cmd}] = m
	return m, nil
}

// cancel removes a request. It returns false if the response has arrived already. A later
// response is dropped.
func (s *session) cancel(m *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := call{id: m.hdr.ID, cmd: m.hdr.Cmd}
	if s.pending[k] != m {
		return false
	}
	delete(s.pending, k)
	m.unlink()
	return true
}

// respond queues the response to a request of the peer, once: later calls, and responses to
// an earlier server, do nothing. data is copied.
func (s *session) respond(k call, data []byte, code format.NetErr) bool {
	invariants.Check(len(data) <= format.NetMaxData, "response to %s of %d bytes", k.cmd, len(data))
	if len(data) > format.NetMaxData {
		code = format.NetEIO
	}
	if code != format.NetOK {
		data = nil
	}
	m := &message{data: append([]byte(nil), data...)}
	m.hdr = format.NetHeader{ID: k.id, Cmd: k.cmd, Flags: format.NetFlagResponse, Error: code}
	defer s.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	size, ok := s.open[k]
	if !ok {
		return false
	}
	delete(s.open, k)
	s.openBytes -= size
	return flagOf(k.cmd)&s.lacks == 0 && s.pushLocked(m) == nil
}

// greeting makes the header of a greeting: a request takes an id too.
func (s *session) greeting(isRequest bool) format.NetHeader {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seq++
	h := format.NetHeader{Seq: s.seq, RecvSeq: s.recvSeq, Cmd: format.CmdGreeting}
	if isRequest {
		s.id++
		h.ID = s.id
	}
	return h
}

// receive records a message that arrived on the link. fresh is false for a duplicate, and
// for any message of a link that was replaced. For a response m is the request, or nil if
// there is none; for a request k names it.
func (s *session) receive(l *link, h *format.NetHeader) (m *message, k call, fresh bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != l {
		return nil, k, false, nil
	}
	// A server without state of this client responds to a repeated farewell with a low seq.
	// The response is new because the request is pending.
	if h.Seq <= s.recvSeq && (h.Cmd != format.CmdFarewell || !isResponse(h)) {
		s.count.RecvDroppedDuplicate.Add(1)
		return nil, k, false, nil
	}
	s.recvSeq = max(s.recvSeq, h.Seq)
	s.acked = max(s.acked, min(h.RecvSeq, s.seq))
	for r := s.responses.head; r != nil && r.hdr.Seq <= s.acked; r = s.responses.head {
		r.unlink()
	}
	if isResponse(h) {
		k = call{id: h.ID, cmd: h.Cmd}
		m = s.pending[k]
		if m == nil {
			s.count.DroppedResponse.Add(1)
			return nil, k, true, nil
		}
		delete(s.pending, k)
		m.unlink()
		return m, k, true, nil
	}
	k = call{era: s.era, id: h.ID, cmd: h.Cmd}
	if _, ok := s.open[k]; ok {
		return nil, k, true, badMessage("two open requests %s %d", h.Cmd, h.ID)
	}
	if len(s.open) >= s.backlog || s.openBytes >= maxHeld {
		s.failLocked(errBacklog)
		return nil, k, true, errBacklog
	}
	s.open[k] = headerSize + int(h.DataLen)
	s.openBytes += s.open[k]
	return nil, k, true, nil
}

// newServer prepares a client's session for a new server. It drops responses, because the
// new server has sent no requests yet. The client's own requests remain.
func (s *session) newServer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.era++
	s.recvSeq, s.acked = 0, 0
	clear(s.open)
	s.openBytes = 0
	s.dropResponsesLocked(func(*message) bool { return true })
}

func (s *session) dropResponsesLocked(isDropped func(*message) bool) {
	for _, l := range []*msgList{&s.queue, &s.responses} {
		for m := l.head; m != nil; {
			next := m.next
			if isResponse(&m.hdr) && isDropped(m) {
				m.unlink()
			}
			m = next
		}
	}
}

// attach makes l the session's link and queues all sent messages again.
func (s *session) attach(l *link) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return s.failed
	}
	var all msgList
	for s.requests.n+s.responses.n > 0 {
		m := s.requests.head
		if m == nil || s.responses.head != nil && s.responses.head.hdr.Seq < m.hdr.Seq {
			m = s.responses.head
		}
		m.unlink()
		all.push(m)
	}
	for m := s.queue.head; m != nil; m = s.queue.head {
		invariants.Check(all.tail == nil || all.tail.hdr.Seq < m.hdr.Seq, "queue out of order")
		m.unlink()
		all.push(m)
	}
	for m := all.head; m != nil; m = all.head {
		m.unlink()
		s.queue.push(m)
	}
	s.link = l
	s.wake.Broadcast()
	return nil
}

// detach makes the session unconnected if l is its link.
func (s *session) detach(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != l {
		return false
	}
	s.link = nil
	s.lacks = 0 // the next server may be of a later release
	s.wake.Broadcast()
	return true
}

// batch waits until there are messages for l and no other goroutine writes, and encodes as
// many as fit. The caller writes the result and calls wrote. batch returns nil when l is not
// the session's link any more.
func (s *session) batch(l *link) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		for (l.busy || len(l.rest) == 0 && s.queue.head == nil) && s.link == l && s.failed == nil {
			s.wake.Wait()
		}
		if s.link != l || s.failed != nil {
			return nil
		}
		buf := l.rest
		l.sealed = len(buf) > 0
		if len(buf) == 0 {
			buf = s.encodeLocked(l.buf[:0])
			s.count.SendBytes.Add(uint64(len(buf)))
		}
		if len(buf) > 0 {
			l.busy = true
			return buf
		}
	}
}

// encodeLocked moves messages from the queue into the batch.
func (s *session) encodeLocked(buf []byte) []byte {
	for m := s.queue.head; m != nil && len(buf) < batchSize; m = s.queue.head {
		m.unlink()
		if isResponse(&m.hdr) && m.hdr.Seq <= s.acked {
			continue // acknowledged before it was sent again
		}
		m.hdr.RecvSeq = s.recvSeq
		buf = appendFrame(buf, &m.hdr, m.data)
		if isResponse(&m.hdr) {
			s.responses.push(m)
		} else {
			s.requests.push(m)
		}
		s.count.SendMessages.Add(1)
	}
	return buf
}

// fail ends the session. It returns the pending requests: the caller calls their done
// functions with an error.
func (s *session) fail(err error) []*message {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failLocked(err)
	s.link = nil
	var out []*message
	for _, l := range []*msgList{&s.requests, &s.queue} {
		for m := l.head; m != nil; m = m.next {
			if !isResponse(&m.hdr) {
				out = append(out, m)
			}
		}
	}
	s.queue, s.requests, s.responses = msgList{}, msgList{}, msgList{}
	clear(s.pending)
	clear(s.open)
	s.openBytes = 0
	return out
}

// failure is the error that ended the session, or nil.
func (s *session) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

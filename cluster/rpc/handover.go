// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import "scoutfs/format"

// Session is a client's side of its conversation. A client that continues it is, to the server, the
// same one after a broken connection.
type Session struct {
	Term, Seq, ID, RecvSeq, Acked uint64
	Responses                     []Response // the responses that the server has not acknowledged, in order
}

// Response is a response to a request of the server.
type Response struct {
	Header format.NetHeader
	Data   []byte
}

// Suspend breaks the connection and makes no other until Resume. It reports whether the client has
// stopped to process messages, and has to be called again until it does.
func (c *Client) Suspend() (stopped bool) {
	stopped = c.work.Pause()
	c.HangUp()
	return stopped
}

// Resume connects a client that was suspended, or made with [ClientOptions].Session.
func (c *Client) Resume() {
	c.work.Resume()
	c.Kick()
}

// Session returns the state of the conversation, which stays valid while the client is suspended.
// It is nil if a request of the server has no response yet, or if the client waits for a response
// that it must not lose.
func (c *Client) Session() *Session {
	term, s := c.Term(), &c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil || len(s.open) > 0 {
		return nil
	}
	for k := range s.pending {
		switch k.cmd {
		case format.CmdGetLastSeq, format.CmdGetRoots, format.CmdStatfs, format.CmdOpenInoMap: // they change nothing
		case format.CmdIntents: // a permit that is not used costs one commit
		case format.CmdPin: // pins end with the connection
		default:
			return nil
		}
	}
	out := &Session{Term: term, Seq: s.seq, ID: s.id, RecvSeq: s.recvSeq, Acked: s.acked}
	for _, l := range []*msgList{&s.responses, &s.queue} {
		for m := l.head; m != nil; m = m.next {
			if isResponse(&m.hdr) {
				out.Responses = append(out.Responses, Response{m.hdr, m.data})
			}
		}
	}
	return out
}

// continueSession makes a new client a suspended one with the session.
func (c *Client) continueSession(from *Session) {
	c.work.Pause()
	c.mu.Lock()
	c.term, c.greeted = from.Term, true
	c.mu.Unlock()
	s := &c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seq, s.id, s.recvSeq, s.acked = from.Seq, from.ID, from.RecvSeq, from.Acked
	for _, r := range from.Responses {
		s.responses.push(&message{hdr: r.Header, data: r.Data})
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"errors"
	"fmt"
	"time"

	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// use makes the link send and receive through a stream, unless its handshake has failed with err.
func (l *link) use(s *clusterkey.Stream, err error) error {
	if err != nil {
		s.Release()
		return err
	}
	l.stream = s
	if s.IsKeyed() {
		l.frames = newFrameReader(s.Reader())
	}
	return nil
}

// secure does the client's handshake, if the volume has a key.
func (c *Client) secure(l *link) error {
	if c.o.Keys == nil {
		return nil
	}
	_ = l.conn.SetDeadline(time.Now().Add(c.o.KeepaliveTimeout))
	if err := l.use(c.o.Keys.Connect(l.conn, l.frames.r)); err != nil {
		return fmt.Errorf("rpc: handshake: %w", err)
	}
	_ = l.conn.SetDeadline(time.Time{})
	return nil
}

// secure does the server's handshake, if the client begins one. The caller has set the deadline.
func (s *Server) secure(l *link) error {
	if s.o.Keys == nil {
		return nil
	}
	err := l.use(s.o.Keys.Accept(l.conn, l.frames.r, func() { l.namedKey.Store(true) }))
	if errors.Is(err, clusterkey.ErrPlain) {
		s.refusePlain(l)
		return clusterkey.ErrRefused
	}
	return err
}

// refusePlain refuses a connection without the key. A mount of this volume, such as one of the
// original, gets a response, so that it fails at once.
func (s *Server) refusePlain(l *link) {
	h, data, err := l.frames.next()
	if err == nil && h.Cmd == format.CmdGreeting {
		if g, err := Decode[format.NetGreeting](data); err == nil && s.misfit(&g) == nil {
			s.o.Keys.RefuseKeyless(l.addr)
			_ = s.answerGreeting(l, &format.NetHeader{Seq: 1, ID: h.ID}, &g, format.NetEINVAL)
			return
		}
	}
	s.o.Keys.RefuseConnection(l.conn.RemoteAddr())
}

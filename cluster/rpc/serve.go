// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// errSilent closes a connection without a response.
var errSilent = errors.New("rpc: connection refused")

func (s *Server) acceptLoop() {
	for {
		conn, err := s.o.Listener.Accept()
		switch {
		case err == nil:
			s.accept(conn)
		case s.ctx.Err() != nil:
			return
		case errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF):
			s.o.Log.Error("rpc: listener failed: check the address of this quorum slot", "err", err)
			if s.o.OnFail != nil {
				s.o.OnFail(fmt.Errorf("rpc: accept: %w", err))
			}
			return
		default: // out of descriptors, or the connection went away
			s.rare.Warn("accept", "rpc: cannot accept connections: check the limit of open files", "err", err)
			syncs.Sleep(s.ctx, 50*time.Millisecond)
		}
	}
}

// accept starts to serve a socket. Above MaxUngreeted it closes the oldest one without a
// greeting: a real client sends its greeting at once. One that has named the cluster key goes last.
func (s *Server) accept(conn net.Conn) {
	l, err := newLink(conn, s.o.KeepaliveTimeout)
	if err != nil {
		_ = conn.Close()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = conn.Close()
		return
	}
	s.links[l] = struct{}{}
	s.ungreeted = append(s.ungreeted, l)
	if len(s.ungreeted) > s.o.MaxUngreeted {
		i := max(slices.IndexFunc(s.ungreeted, func(l *link) bool { return !l.namedKey.Load() }), 0)
		s.rare.Warn("crowd", "rpc: too many connections without a greeting, closing the oldest: "+
			"keep other programs from this port", "addr", s.ungreeted[i].addr.String())
		_ = s.ungreeted[i].conn.Close()
		s.ungreeted = slices.Delete(s.ungreeted, i, i+1)
	}
	s.wg.Go(func() { s.serveLoop(l) })
}

// serveLoop serves one socket from its greeting to its end.
func (s *Server) serveLoop(l *link) {
	defer func() {
		_ = l.conn.Close()
		l.stream.Release()
		s.mu.Lock()
		delete(s.links, l)
		s.mu.Unlock()
	}()
	h, g, err := s.readGreeting(l)
	if err != nil {
		s.count.Ungreeted.Add(1)
		s.logRefused(l, err)
		return
	}
	p, err := s.admit(l, &h, &g)
	if err != nil {
		s.count.Ungreeted.Add(1)
		s.rare.Warn("refused "+text.Hex16(g.Rid), "rpc: client refused: see the log of that mount",
			"rid", text.Hex16(g.Rid), "addr", l.addr.String(), "err", err)
		if !errors.Is(err, errSilent) {
			_ = s.answerGreeting(l, &format.NetHeader{Seq: 1, ID: h.ID}, &g, ToWire(err))
		}
		return
	}
	s.converse(p, l, &h, &g)
}

// readGreeting reads the first message, which must be a greeting and come in
// time.
func (s *Server) readGreeting(l *link) (format.NetHeader, format.NetGreeting, error) {
	_ = l.conn.SetDeadline(time.Now().Add(s.o.GreetTimeout))
	var h format.NetHeader
	var data []byte
	err := s.secure(l)
	if err == nil {
		h, data, err = l.frames.next()
	}
	s.mu.Lock()
	if i := slices.Index(s.ungreeted, l); i >= 0 {
		s.ungreeted = slices.Delete(s.ungreeted, i, i+1)
	}
	s.mu.Unlock()
	if err != nil {
		return h, format.NetGreeting{}, err
	}
	if h.Cmd != format.CmdGreeting || isResponse(&h) {
		return h, format.NetGreeting{}, badMessage("%s instead of a greeting", h.Cmd)
	}
	g, err := Decode[format.NetGreeting](data)
	if err == nil {
		err = s.misfit(&g)
	}
	if err != nil {
		_ = s.answerGreeting(l, &format.NetHeader{Seq: 1, ID: h.ID}, &g, format.NetEINVAL)
	}
	return h, g, err
}

// misfitError is a greeting of a mount that cannot be a client of this server.
type misfitError struct {
	reason string
	g      format.NetGreeting
}

func (e *misfitError) Error() string {
	return fmt.Sprintf("greeting of %s for volume %016x version %d", text.Hex16(e.g.Rid), e.g.Fsid, e.g.FmtVers)
}

// misfit returns an error if the greeting is not for this server.
func (s *Server) misfit(g *format.NetGreeting) error {
	switch {
	case g.Fsid != s.o.Fsid:
		return &misfitError{"it is a mount of another volume", *g}
	case g.FmtVers != s.o.FmtVers:
		return &misfitError{"it has another format version", *g}
	case g.Rid == 0 || g.Rid == ^format.Rid(0):
		return &misfitError{"no mount has its rid", *g}
	}
	return nil
}

// logRefused logs why a connection ended without a valid greeting, at a limited rate for
// each reason. It logs connections without any data, such as port scans, only at level
// debug.
func (s *Server) logRefused(l *link, err error) {
	reason := "it does not speak our protocol"
	var misfit *misfitError
	switch {
	case errors.Is(err, clusterkey.ErrRefused): // the ring has logged it
		return
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed),
		errors.Is(err, io.ErrClosedPipe):
		s.o.Log.Debug("rpc: no greeting", "addr", l.addr.String(), "err", err)
		return
	case errors.Is(err, os.ErrDeadlineExceeded):
		reason = "it sent no greeting in time"
	case errors.As(err, &misfit):
		reason = misfit.reason
	}
	s.rare.Warn(reason, "rpc: refused a connection: "+reason+"; check the sender if it repeats",
		"addr", l.addr.String(), "err", err)
}

// answerGreeting sends the response, which is the first message on the socket.
func (s *Server) answerGreeting(l *link, r *format.NetHeader, g *format.NetGreeting, code format.NetErr) error {
	r.Cmd, r.Flags, r.Error = format.CmdGreeting, format.NetFlagResponse, code
	var data []byte
	if code == format.NetOK {
		answer := format.NetGreeting{Fsid: s.o.Fsid, FmtVers: s.o.FmtVers, ServerTerm: s.o.Term, Rid: g.Rid}
		if s.o.Handle[format.CmdFileLock] != nil {
			answer.Flags = g.Flags & format.NetGreetingFileLocks
		}
		if s.o.Handle[format.CmdPin] != nil {
			answer.Flags |= g.Flags & format.NetGreetingPins
		}
		for cmd := range s.o.Handle {
			answer.Flags |= g.Flags & flagOf(cmd)
		}
		data = format.Bytes(&answer)
	}
	_ = l.conn.SetWriteDeadline(time.Now().Add(s.o.GreetTimeout))
	return l.send(r, data)
}

// admit finds or makes the peer of a valid greeting, and closes the peer's previous
// connection. See doc/reference/protocol.md#greeting.
func (s *Server) admit(l *link, h *format.NetHeader, g *format.NetGreeting) (*peer, error) {
	back := g.ServerTerm == s.o.Term
	if !back && s.o.OnGreeting != nil {
		if err := s.o.OnGreeting(g.Rid, g.Flags, l.addr, g.ServerTerm == 0); err != nil {
			return nil, fmt.Errorf("rpc: greeting: %w", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peers[g.Rid]
	switch {
	case s.closed:
		return nil, errSilent
	case p != nil && h.ID <= p.greetID:
		return nil, s.refuseLocked(p, "older than its other connection")
	case p != nil && !back && p.talked():
		return nil, s.refuseLocked(p, "it spoke with this server before")
	case p == nil && back && g.Flags&format.NetGreetingFarewell == 0:
		return nil, fmt.Errorf("%w: it was given up, or fenced", errSilent)
	case p == nil:
		// A client that reconnects with only a farewell was removed by this server before,
		// after its farewell or a fence: it need not be fenced again.
		p = &peer{rid: g.Rid}
		p.s.init(&s.count, s.o.MaxBacklog)
		if back {
			p.state = departed
			p.s.seq = h.RecvSeq // the client drops messages with lower seqs as duplicates
		}
		p.run.wg = &s.wg
		s.peers[g.Rid] = p
	default:
		p.replaceLink()
	}
	p.stopWait()
	p.greetID, p.addr, p.flags = h.ID, l.addr, g.Flags
	return p, nil
}

// refuseLocked returns the error for a greeting that OnGreeting has accepted. OnGreeting may have
// taken it for the return of a client that is lost, so OnLost has to be called again.
func (s *Server) refuseLocked(p *peer, why string) error {
	if p.state == late {
		s.waitLocked(p)
	}
	return fmt.Errorf("%w: %s", errSilent, why)
}

// talked reports whether anything was received from the peer.
func (p *peer) talked() bool {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	return p.s.recvSeq != 0
}

// replaceLink closes the peer's connection. Later messages from it are ignored.
func (p *peer) replaceLink() {
	p.s.mu.Lock()
	l := p.s.link
	p.s.mu.Unlock()
	if l != nil && p.s.detach(l) {
		l.kill()
	}
}

// converse responds to the greeting and then serves the peer until the socket
// breaks.
func (s *Server) converse(p *peer, l *link, h *format.NetHeader, g *format.NetGreeting) {
	r := p.s.greeting(false)
	r.ID = h.ID
	err := s.answerGreeting(l, &r, g, format.NetOK)
	if err != nil || !s.attach(p, l, h.ID) {
		s.mu.Lock()
		if p.greetID == h.ID {
			s.waitLocked(p)
		}
		s.mu.Unlock()
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { l.writeLoop(&p.s) })
	err = l.readLoop(&s.count, func(h *format.NetHeader, data []byte) error { return s.take(p, l, h, data) })
	_ = l.conn.Close()
	s.mu.Lock()
	lost := p.s.detach(l)
	if lost {
		lost = p.state != departed && !s.closed && !l.stream.IsOutdated()
		s.waitLocked(p)
	}
	s.mu.Unlock()
	if lost {
		if cause := p.s.failure(); cause != nil {
			err = cause
		}
		s.rare.Warn("lost "+text.Hex16(p.rid), "rpc: connection to a client lost: check its host and the network, "+
			"unless that mount is being upgraded", "rid", text.Hex16(p.rid), "addr", l.addr.String(), "err", err)
	}
	wg.Wait()
}

// attach makes the socket that of the peer, unless there is a newer one.
func (s *Server) attach(p *peer, l *link, greetID uint64) bool {
	_ = l.conn.SetDeadline(time.Time{})
	s.mu.Lock()
	if s.closed || s.peers[p.rid] != p || p.greetID != greetID {
		s.mu.Unlock()
		return false
	}
	old := p.state
	if old != departed {
		p.state = attached
	}
	p.s.offer(p.flags)
	err := p.s.attach(l)
	if err == nil && s.o.OnFlags != nil {
		s.o.OnFlags(p.rid, p.flags)
	}
	if err == nil && s.o.OnLink != nil {
		s.o.OnLink(p.rid, l.addr, true)
	}
	s.mu.Unlock()
	if err == nil && old == greeting && s.o.OnAttach != nil {
		s.o.OnAttach(p.rid, l.addr)
	}
	if err == nil && old == late && s.o.OnBack != nil {
		s.o.OnBack(p.rid)
	}
	return err == nil
}

// waitLocked starts the peer's ReconnectWindow, or removes the peer after its farewell or an
// error of its session.
func (s *Server) waitLocked(p *peer) {
	if s.closed || s.peers[p.rid] != p {
		return
	}
	if s.o.OnLink != nil {
		s.o.OnLink(p.rid, p.addr, false)
	}
	switch {
	case p.state == departed:
		s.freeLocked(p, syscall.ENOTCONN, s.onGone)
	case p.s.failure() != nil:
		s.freeLocked(p, syscall.ENOTCONN, s.onLost)
	default:
		p.stopWait()
		var timer *time.Timer
		timer = time.AfterFunc(s.o.ReconnectWindow, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if p.timer == timer {
				p.timer = nil
				if p.state == attached {
					p.state = late
				}
				s.wg.Go(func() { s.onLost(p) })
			}
		})
		p.timer = timer
		s.onBroken(p.rid, p.addr)
	}
}

// stopWait ends the peer's ReconnectWindow. The caller holds the server's mutex.
func (p *peer) stopWait() {
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
}

// take processes one message of a peer.
func (s *Server) take(p *peer, l *link, h *format.NetHeader, data []byte) error {
	if h.Cmd == format.CmdGreeting {
		return badMessage("second greeting")
	}
	if !isResponse(h) && s.o.Handle[h.Cmd] == nil {
		s.count.UnknownRequest.Add(1)
		return badMessage("request %s %d", h.Cmd, h.ID)
	}
	m, k, fresh, err := p.s.receive(l, h)
	switch {
	case err != nil || !fresh:
		return err
	case !isResponse(h):
		s.handle(p, l, k, data)
	case m != nil:
		m.done(data, callError(h.Cmd, FromWire(h.Error)))
	}
	return nil
}

// handle runs the handler of a request.
func (s *Server) handle(p *peer, l *link, k call, data []byte) {
	f := func() {
		s.o.Handle[k.cmd](s.ctx, p.rid, k.id, data, func(resp []byte, err error) { s.reply(p, l, k, resp, err) })
	}
	if k.cmd == format.CmdLock || k.cmd == format.CmdGetRoots || k.cmd == format.CmdFileLock ||
		k.cmd == format.CmdPin || k.cmd == format.CmdIntents {
		f()
		return
	}
	p.run.add(f)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simnet

import (
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// probe is how often a connection looks whether its peer can be reached.
const probe = time.Second

// Conn is one end of a connection. Writes never wait.
type Conn struct {
	h             *Host
	peer          *Conn
	local, remote netip.AddrPort
	in            *box

	flight []packet      // the packets on the way to peer; guarded by Net.mu
	last   time.Time     // the arrival time of the newest packet; guarded by Net.mu
	closed bool          // guarded by Net.mu
	silent time.Duration // how long the end that has dialled could not reach its peer; guarded by Net.mu
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	_, n, err := c.in.take(b, true)
	return n, err
}

// Write implements net.Conn. What it takes may still get lost with the connection.
func (c *Conn) Write(b []byte) (int, error) {
	c.h.n.mu.Lock()
	defer c.h.n.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	c.h.n.count.Writes++
	if len(b) > 0 {
		c.sendLocked(packet{data: slices.Clone(b)})
	}
	return len(b), nil
}

// Close ends the connection. The peer still gets what was written.
func (c *Conn) Close() error {
	c.h.n.mu.Lock()
	defer c.h.n.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.sendLocked(packet{err: io.EOF})
	c.closed = true
	c.in.end(net.ErrClosed, true)
	return nil
}

// sendLocked puts something on its way, behind what is there already.
func (c *Conn) sendLocked(p packet) {
	if c.closed {
		return
	}
	now := time.Now()
	at := now.Add(c.h.n.linkLocked(c.h.addr, c.peer.h.addr).delay())
	if at.Before(c.last) {
		at = c.last
	}
	c.last = at
	c.flight = append(c.flight, p)
	time.AfterFunc(at.Sub(now), c.arrive)
}

// arrive brings the oldest of what is on its way to the peer, or tries it later.
func (c *Conn) arrive() {
	c.h.n.mu.Lock()
	defer c.h.n.mu.Unlock()
	if len(c.flight) == 0 {
		return
	}
	if c.h.n.linkLocked(c.h.addr, c.peer.h.addr).lost() {
		time.AfterFunc(resend, c.arrive)
		return
	}
	p := c.flight[0]
	c.flight = c.flight[1:]
	if p.err != nil {
		c.peer.in.end(p.err, p.err != io.EOF)
		return
	}
	c.peer.in.put(p)
}

// probe ends a connection whose ends have not reached each other for too long.
func (c *Conn) probe() {
	n := c.h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed && c.peer.closed {
		delete(c.h.conns, c)
		delete(c.peer.h.conns, c.peer)
		if len(c.flight)+len(c.peer.flight) == 0 {
			return
		}
	}
	c.silent += probe
	if !n.linkLocked(c.h.addr, c.peer.h.addr).Cut && !n.linkLocked(c.peer.h.addr, c.h.addr).Cut {
		c.silent = 0
	}
	if c.silent < n.o.Timeout {
		time.AfterFunc(probe, c.probe)
		return
	}
	n.count.Resets++
	for _, e := range []*Conn{c, c.peer} {
		e.flight, e.closed = nil, true
		e.in.end(syscall.ETIMEDOUT, true)
		delete(e.h.conns, e)
	}
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn. Writes never wait.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// Listener takes connections.
type Listener struct {
	h    *Host
	addr netip.AddrPort
	in   *box
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	p, _, err := l.in.take(nil, false)
	if err != nil {
		return nil, err
	}
	return p.conn, nil
}

// Close implements net.Listener. It resets connections that were not accepted.
func (l *Listener) Close() error {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	if l.h.listeners[l.addr.Port()] != l {
		return net.ErrClosed
	}
	delete(l.h.listeners, l.addr.Port())
	for _, p := range l.in.drain() {
		p.conn.sendLocked(packet{err: syscall.ECONNRESET})
		p.conn.closed = true
	}
	l.in.end(net.ErrClosed, true)
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// Socket sends and receives datagrams.
type Socket struct {
	h    *Host
	addr netip.AddrPort
	in   *box
}

// ReadFrom implements net.PacketConn.
func (s *Socket) ReadFrom(b []byte) (int, net.Addr, error) {
	p, n, err := s.in.take(b, false)
	return n, net.UDPAddrFromAddrPort(p.from), err
}

// WriteTo implements net.PacketConn. It does not report whether a datagram arrives.
func (s *Socket) WriteTo(b []byte, addr net.Addr) (int, error) {
	to := addr.(*net.UDPAddr).AddrPort()
	n := s.h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.h.sockets[s.addr.Port()] != s {
		return 0, net.ErrClosed
	}
	n.count.Datagrams++
	l := n.linkLocked(s.h.addr, to.Addr())
	if l.lost() {
		n.count.Lost++
		return len(b), nil
	}
	p := packet{data: slices.Clone(b), from: s.addr}
	time.AfterFunc(l.delay(), func() { n.deliver(to, p) })
	if l.Twice > 0 && l.rng.IntN(100) < l.Twice {
		n.count.Twice++
		time.AfterFunc(l.delay(), func() { n.deliver(to, p) })
	}
	return len(b), nil
}

func (n *Net) deliver(to netip.AddrPort, p packet) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hosts[to.Addr()]; h != nil && h.sockets[to.Port()] != nil {
		h.sockets[to.Port()].in.put(p)
	}
}

// Close implements net.PacketConn.
func (s *Socket) Close() error {
	s.h.n.mu.Lock()
	defer s.h.n.mu.Unlock()
	if s.h.sockets[s.addr.Port()] != s {
		return net.ErrClosed
	}
	delete(s.h.sockets, s.addr.Port())
	s.in.end(net.ErrClosed, true)
	return nil
}

// LocalAddr implements net.PacketConn.
func (s *Socket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.addr) }

// SetDeadline implements net.PacketConn.
func (s *Socket) SetDeadline(t time.Time) error { return s.SetReadDeadline(t) }

// SetReadDeadline implements net.PacketConn.
func (s *Socket) SetReadDeadline(t time.Time) error {
	s.in.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.PacketConn. Writes never wait.
func (s *Socket) SetWriteDeadline(time.Time) error { return nil }

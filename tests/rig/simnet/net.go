// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simnet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Link says what happens to what one host sends to another. The zero value
// delivers at once.
type Link struct {
	Delay  time.Duration // the least delay
	Jitter time.Duration // the most that is added to Delay; it lets datagrams overtake each other
	Loss   int           // percent; connections repeat what is lost after 200 ms
	Twice  int           // percent of datagrams
	Cut    bool          // nothing arrives
	Until  time.Time     // nothing arrives before, and then all does
}

// resend is when a connection repeats what was lost.
const resend = 200 * time.Millisecond

// dialTimeout is how long a connection may take to be made.
const dialTimeout = time.Second

// Options of a network.
type Options struct {
	Seed    uint64        // seeds the random behaviour of the links
	Timeout time.Duration // how long a connection survives a cut; 0: 24 s
	Link    Link          // what links are at the start
}

// Counters say what a network has done.
type Counters struct {
	Datagrams, Lost, Twice int64 // Lost ones and those sent Twice are Datagrams too
	Writes                 int64 // the writes on connections
	Dials, Resets          int64 // Resets: connections that a cut or a kill has ended
}

type route struct{ from, to netip.Addr }

type link struct {
	Link
	rng *rand.Rand
}

// Net is a network. Its methods, and those of all that belongs to it, may be
// called by many goroutines.
type Net struct {
	o Options

	mu    sync.Mutex
	hosts map[netip.Addr]*Host
	links map[route]*link
	count Counters
}

// New returns a network without hosts.
func New(o Options) *Net {
	if o.Timeout == 0 {
		o.Timeout = 24 * time.Second
	}
	return &Net{o: o, hosts: make(map[netip.Addr]*Host), links: make(map[route]*link)}
}

// Counters returns a snapshot.
func (n *Net) Counters() Counters {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.count
}

// SetLink changes what happens from now on to what one host sends to another.
func (n *Net) SetLink(from, to netip.Addr, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).Link = l
}

func (n *Net) linkLocked(from, to netip.Addr) *link {
	r := route{from, to}
	l := n.links[r]
	if l == nil {
		a, b := from.As16(), to.As16()
		l = &link{Link: n.o.Link, rng: rand.New(rand.NewPCG(n.o.Seed, uint64(a[15])<<8|uint64(b[15])))}
		if from == to {
			l.Link = Link{}
		}
		n.links[r] = l
	}
	return l
}

func (l *link) lost() bool { return l.Cut || l.Loss > 0 && l.rng.IntN(100) < l.Loss }

func (l *link) delay() time.Duration {
	d := l.Delay + max(0, time.Until(l.Until))
	if l.Jitter > 0 {
		d += time.Duration(l.rng.Int64N(int64(l.Jitter)))
	}
	return d
}

// Host is one process with an address of its own.
type Host struct {
	n    *Net
	addr netip.Addr

	dead      bool                 // guarded by Net.mu
	port      uint16               // last one that a connection got; guarded by Net.mu
	sockets   map[uint16]*Socket   // guarded by Net.mu
	listeners map[uint16]*Listener // guarded by Net.mu
	conns     map[*Conn]bool       // guarded by Net.mu
}

// Host makes the host of an address, in place of one that was killed.
func (n *Net) Host(addr netip.Addr) *Host {
	h := &Host{
		n: n, addr: addr, port: 32768, sockets: make(map[uint16]*Socket), listeners: make(map[uint16]*Listener),
		conns: make(map[*Conn]bool),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[addr] = h
	return h
}

// Kill ends all sockets of the host as the end of its process does. Peers see it unless
// a cut is between.
func (h *Host) Kill() { h.KillWith(func() {}) }

// KillWith is [Host.Kill], and calls end in the same instant: a goroutine that end wakes can send
// nothing, and one that sees the host fail knows that end has run. end must not use the network.
func (h *Host) KillWith(end func()) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	end()
	h.dead = true
	for _, s := range h.sockets {
		s.in.end(net.ErrClosed, true)
	}
	for _, l := range h.listeners {
		l.in.end(net.ErrClosed, true)
	}
	h.sockets, h.listeners = nil, nil
	for c := range h.conns {
		h.n.count.Resets++
		c.in.end(net.ErrClosed, true)
		c.sendLocked(packet{err: syscall.ECONNRESET})
		c.closed = true
	}
}

var errInUse = fmt.Errorf("simnet: %w", syscall.EADDRINUSE)

// Listen takes connections to a port of the host.
func (h *Host) Listen(addr netip.AddrPort) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.dead || h.listeners[addr.Port()] != nil {
		return nil, errInUse
	}
	l := &Listener{h: h, addr: addr, in: newBox()}
	h.listeners[addr.Port()] = l
	return l, nil
}

// ListenPacket opens a datagram socket on a port of the host.
func (h *Host) ListenPacket(addr netip.AddrPort) (net.PacketConn, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.dead || h.sockets[addr.Port()] != nil {
		return nil, errInUse
	}
	s := &Socket{h: h, addr: addr, in: newBox()}
	h.sockets[addr.Port()] = s
	return s, nil
}

// Dial connects to a listener. It blocks for the way there and back, or for a
// second if there is none. Errors match ECONNREFUSED if the address has no listener.
func (h *Host) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	for {
		there, ok := h.n.trip(h.addr, to.Addr())
		back, ok2 := h.n.trip(to.Addr(), h.addr)
		wait := there + back
		if !ok || !ok2 {
			wait = resend
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("simnet: dial %s: %w", to, os.ErrDeadlineExceeded)
		case <-time.After(wait):
		}
		if ok && ok2 {
			return h.connect(to)
		}
	}
}

// trip is how long a message takes now; ok is false if it is lost.
func (n *Net) trip(from, to netip.Addr) (d time.Duration, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.linkLocked(from, to)
	return l.delay(), !l.lost()
}

func (h *Host) connect(to netip.AddrPort) (net.Conn, error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count.Dials++
	peer := n.hosts[to.Addr()]
	if h.dead || peer == nil || peer.listeners[to.Port()] == nil {
		return nil, fmt.Errorf("simnet: dial %s: %w", to, syscall.ECONNREFUSED)
	}
	h.port++
	from := netip.AddrPortFrom(h.addr, h.port)
	a, b := &Conn{h: h, local: from, remote: to, in: newBox()}, &Conn{h: peer, local: to, remote: from, in: newBox()}
	a.peer, b.peer = b, a
	h.conns[a], peer.conns[b] = true, true
	time.AfterFunc(probe, a.probe)
	peer.listeners[to.Port()].in.put(packet{conn: b})
	return a, nil
}

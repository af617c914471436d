// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// ServerHandler handles a request of a client. reply sends the response: from any
// goroutine, before or after the handler returns; only the first call counts,
// and resp is copied. ErrClose as its error closes the connection. ctx is done
// when the server closes. The handler owns req.
//
// Each request runs once, also if connections break. Handlers run concurrently, except for
// LOCK, FILE_LOCK, GET_ROOTS, PIN and INTENTS, whose handlers run in receive order on the receiving
// goroutine, as do the callbacks of [Server.Send], and must not block.
type ServerHandler func(
	ctx context.Context, rid format.Rid, reqID uint64, req []byte, reply func(resp []byte, err error),
)

// ServerOptions configure a server. Functions may be nil.
type ServerOptions struct {
	// Listener is closed by Close. If it is nil, only [Server.Pipe] makes clients.
	Listener            net.Listener
	Fsid, FmtVers, Term uint64
	// Handle has the handlers of the clients' requests, also that of FAREWELL. Any other
	// request closes the connection. It must not change.
	Handle map[format.NetCmd]ServerHandler
	// OnGreeting is called before the response to a greeting, unless the client
	// reconnects to this server. first is true if the client had no server before:
	// its mounted_clients item is inserted. Otherwise it was connected to another
	// server: it is refused without an item, unless flags has
	// format.NetGreetingFarewell. An error refuses the client. OnGreeting may block, and
	// is called again if the response did not reach the client.
	OnGreeting func(rid format.Rid, flags uint64, addr netip.AddrPort, first bool) error
	// OnAttach is called once for each client that OnGreeting accepted, before
	// any of its messages is processed. Send works from now on.
	OnAttach func(rid format.Rid, addr netip.AddrPort)
	// OnLink is called at each change of a client's connection, in their order: up is true for a
	// new connection, before any message from it is processed, and false when it broke. It must
	// neither block nor call the server.
	OnLink func(rid format.Rid, addr netip.AddrPort, up bool)
	// OnFlags gets the flags of the greeting of each new connection. It is called like OnLink.
	OnFlags func(rid format.Rid, flags uint64)
	// OnBroken is called when a client's connection broke and its ReconnectWindow begins.
	// [Server.Waiting] reports whether the client may still reconnect.
	OnBroken func(rid format.Rid, addr netip.AddrPort)
	// OnLost is called when a client has not reconnected within ReconnectWindow: it must be
	// fenced. It can still reconnect until [Server.Disconnect]; then OnBack is called. A client
	// that exceeded MaxBacklog cannot reconnect: Send fails, and the server refuses it.
	OnLost func(rid format.Rid, addr netip.AddrPort)
	OnBack func(rid format.Rid)
	// OnGone is called when the connection of a client has ended after the response to its
	// farewell.
	OnGone func(rid format.Rid)
	// OnFail is called when the listener broke: the server should stop.
	OnFail func(err error)
	// Keys, if set, decides which connections need TLS, and closes those of a key that was dropped.
	Keys *clusterkey.Ring

	ReconnectWindow  time.Duration // default 20 s
	KeepaliveTimeout time.Duration // default 24 s; more than 3 s
	// GreetTimeout and MaxUngreeted bound connections that do not greet: after
	// the time, default 10 s, and the oldest above the number, default 256,
	// they are dropped silently.
	GreetTimeout time.Duration
	MaxUngreeted int
	// MaxBacklog bounds the messages that are kept for a client, and the client's pending
	// requests. A client that exceeds it, or 64 MiB of either, is lost at once. Default
	// 524288, several times the number of locks that a mount may have.
	MaxBacklog int
	Log        *slog.Logger // default discards
}

func (o ServerOptions) withDefaults() ServerOptions {
	o.ReconnectWindow = cmp.Or(o.ReconnectWindow, 20*time.Second)
	o.KeepaliveTimeout = cmp.Or(o.KeepaliveTimeout, DefaultKeepalive)
	o.GreetTimeout = cmp.Or(o.GreetTimeout, 10*time.Second)
	o.MaxUngreeted = cmp.Or(o.MaxUngreeted, 256)
	o.MaxBacklog = cmp.Or(o.MaxBacklog, defaultBacklog)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}

// ClientInfo is a snapshot of a client that the server knows.
type ClientInfo struct {
	Rid       format.Rid
	Flags     uint64 // the flags of the client's last greeting
	Addr      netip.AddrPort
	Connected bool // false while it may reconnect
}

// Server is the leader's side of the connections with all mounts. Its methods
// may be called from any goroutine.
type Server struct {
	o      ServerOptions
	count  liveCounters
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	rare   *stats.RateLog // logs errors that peers cause

	mu        sync.Mutex
	closed    bool                 // guarded by mu
	peers     map[format.Rid]*peer // guarded by mu
	links     map[*link]struct{}   // all sockets; guarded by mu
	ungreeted []*link              // links without a greeting, oldest first; guarded by mu
}

// peer is a client. It outlives its connections.
type peer struct {
	rid format.Rid
	s   session
	run runner

	addr    netip.AddrPort // the client's address on its last connection; guarded by Server.mu
	flags   uint64         // guarded by Server.mu
	greetID uint64         // id of the greeting of the last attach; guarded by Server.mu
	state   peerState      // guarded by Server.mu
	timer   *time.Timer    // ends its ReconnectWindow; guarded by Server.mu
}

// peerState is what the callbacks have been told of a client.
type peerState uint8

const (
	greeting peerState = iota // OnGreeting has accepted it
	attached                  // OnAttach was called, or OnBack
	late                      // OnLost was called, and it may still reconnect
	departed                  // the farewell was answered, so the peer ends with its connection
)

// NewServer returns a server that accepts connections. Close ends it.
func NewServer(o ServerOptions) *Server {
	s := &Server{o: o.withDefaults(), peers: make(map[format.Rid]*peer), links: make(map[*link]struct{})}
	s.rare = stats.NewRateLog(s.o.Log)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if o.Listener != nil {
		s.wg.Go(s.acceptLoop)
	}
	return s
}

// Send sends a request to a client; to each in the order of calls. cb is called
// once with the response, or with ENOTCONN when the client was lost or
// disconnected, or with ECONNABORTED when the server closed; it must not block and
// may be nil. If Send returns an error cb is not called: ENOTCONN if the client
// is not known.
func (s *Server) Send(rid format.Rid, cmd format.NetCmd, req []byte, cb func(resp []byte, err error)) error {
	if cb == nil {
		cb = func([]byte, error) {}
	}
	s.mu.Lock()
	p := s.peers[rid]
	s.mu.Unlock()
	if p == nil {
		return fmt.Errorf("rpc: send %s to %016x: %w", cmd, rid, syscall.ENOTCONN)
	}
	if _, err := p.s.request(cmd, req, cb); err != nil {
		return fmt.Errorf("rpc: send %s to %016x: %w", cmd, rid, err)
	}
	return nil
}

// reply sends the response to a client's request.
func (s *Server) reply(p *peer, l *link, k call, resp []byte, err error) {
	if errors.Is(err, ErrClose) {
		s.rare.Error("invalid "+text.Hex16(p.rid), "rpc: invalid request, closing the connection: "+
			"check the version of that mount", "rid", text.Hex16(p.rid), "err", err)
		l.kill()
		return
	}
	code, known := toWire(err)
	if !known {
		logUnknown(s.rare, err)
	}
	if k.cmd != format.CmdFarewell || code != format.NetOK {
		p.s.respond(k, resp, code)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	connected := p.timer == nil && p.state != late
	p.state = departed
	p.s.respond(k, resp, code)
	if !connected {
		s.freeLocked(p, syscall.ENOTCONN, s.onGone)
	}
}

// Clients returns all clients that the server knows, by rid.
func (s *Server) Clients() []ClientInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]ClientInfo, 0, len(s.peers))
	for _, p := range s.peers {
		p.s.mu.Lock()
		out = append(out, ClientInfo{Rid: p.rid, Flags: p.flags, Addr: p.addr, Connected: p.s.link != nil})
		p.s.mu.Unlock()
	}
	slices.SortFunc(out, func(a, b ClientInfo) int { return cmp.Compare(a.Rid, b.Rid) })
	return out
}

// Waiting reports whether the client's connection broke and its ReconnectWindow has not
// ended.
func (s *Server) Waiting(rid format.Rid) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peers[rid]
	return p != nil && p.timer != nil
}

// Disconnect removes a client that was fenced: it fails requests to the client, closes the
// connection, and refuses the client from now on. Neither OnLost nor OnGone is called.
// Callbacks of requests run on another goroutine.
func (s *Server) Disconnect(rid format.Rid) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.peers[rid]; p != nil {
		s.freeLocked(p, syscall.ENOTCONN, nil)
	}
}

// freeLocked removes a peer, fails the requests to it with the error and then calls after,
// which may be nil.
func (s *Server) freeLocked(p *peer, err error, after func(p *peer)) {
	if s.closed || s.peers[p.rid] != p {
		return
	}
	p.stopWait()
	delete(s.peers, p.rid)
	waiting := p.s.fail(err)
	s.wg.Go(func() {
		fail(waiting, err)
		if after != nil {
			after(p)
		}
	})
}

func (s *Server) onLost(p *peer) {
	s.o.Log.Warn("rpc: client is lost: check its host, and see scoutfs quorum-status", "rid", text.Hex16(p.rid),
		"addr", p.addr.String())
	if s.o.OnLost != nil {
		s.o.OnLost(p.rid, p.addr)
	}
}

func (s *Server) onBroken(rid format.Rid, addr netip.AddrPort) {
	if s.o.OnBroken != nil {
		s.wg.Go(func() { s.o.OnBroken(rid, addr) })
	}
}

func (s *Server) onGone(p *peer) {
	if s.o.OnGone != nil {
		s.o.OnGone(p.rid)
	}
}

// Metrics returns a snapshot.
func (s *Server) Metrics() Metrics { return s.count.snapshot() }

// DumpConnections writes one line a client, by rid.
func (s *Server) DumpConnections(w io.Writer) error {
	return s.dump(func(p *peer, addr string) error { return p.s.dumpConnection(w, p.rid, addr) })
}

// DumpMessages writes one line for each message that is kept.
func (s *Server) DumpMessages(w io.Writer) error {
	return s.dump(func(p *peer, _ string) error { return p.s.dumpMessages(w, p.rid) })
}

func (s *Server) dump(f func(p *peer, addr string) error) error {
	for _, info := range s.Clients() {
		s.mu.Lock()
		p := s.peers[info.Rid]
		s.mu.Unlock()
		if p == nil {
			continue
		}
		if err := f(p, info.Addr.String()); err != nil {
			return err
		}
	}
	return nil
}

// Close ends all sessions and waits until all handlers and callbacks have returned. The ctx
// of handlers is done, and requests to clients fail with ECONNABORTED. Clients keep their
// requests for the next server.
func (s *Server) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		s.wg.Wait()
		return
	}
	s.closed = true
	peers := make([]*peer, 0, len(s.peers))
	for _, p := range s.peers {
		p.stopWait()
		peers = append(peers, p)
	}
	for l := range s.links {
		_ = l.conn.Close()
	}
	s.mu.Unlock()
	s.cancel()
	if s.o.Listener != nil {
		_ = s.o.Listener.Close()
	}
	for _, p := range peers {
		fail(p.s.fail(syscall.ECONNABORTED), syscall.ECONNABORTED)
	}
	s.wg.Wait()
}

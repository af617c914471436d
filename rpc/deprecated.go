// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"context"
	"net"
	"net/netip"

	"scoutfs/format"
)

// PipeOptions describe a client in the server's own process.
//
// Deprecated: Connect a [Client] to the listener in [ServerOptions].
type PipeOptions struct {
	Rid    format.Rid
	Flags  uint64                    // the flags of the greeting
	Term   uint64                    // the term of the client's previous server; 0 if it had none
	Addr   netip.AddrPort            // where the server sees the client
	Handle map[format.NetCmd]Handler // see [ClientOptions]
}

// Pipe returns a client on a connection in memory, and a channel that receives why that ended, or
// why the greeting was refused. The client does not reconnect: it is aborted then.
//
// Deprecated: Connect a [Client] to the listener in [ServerOptions].
func (s *Server) Pipe(o PipeOptions) (*Client, <-chan error) {
	near, far := net.Pipe()
	s.accept(pipeConn{far, o.Addr})
	c := newClient(ClientOptions{
		Fsid: s.o.Fsid, FmtVers: s.o.FmtVers, Rid: o.Rid, Handle: o.Handle,
		Quorum: o.Flags&format.NetGreetingQuorum != 0, Reopen: o.Flags&format.NetGreetingReopen != 0,
		Dial: func(context.Context) (net.Conn, error) { return near, nil },
	})
	c.mu.Lock()
	c.term, c.leaving = o.Term, o.Flags&format.NetGreetingFarewell != 0
	c.mu.Unlock()
	ended := make(chan error, 1)
	c.wg.Go(func() {
		_, err := c.connect()
		ended <- err
		c.Abort()
	})
	return c, ended
}

// pipeConn gives the peer of a pipe an address.
type pipeConn struct {
	net.Conn
	peer netip.AddrPort
}

// RemoteAddr implements net.Conn.
func (p pipeConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(p.peer) }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"net"
	"net/netip"
)

// Pipe returns a connection in memory that the server has accepted from an address.
func (s *Server) Pipe(from netip.AddrPort) net.Conn {
	near, far := net.Pipe()
	s.accept(pipeConn{far, from})
	return near
}

type pipeConn struct {
	net.Conn
	peer netip.AddrPort
}

func (p pipeConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(p.peer) }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
)

// portsTaken counts the calls of freePort.
var portsTaken atomic.Uint32

// FreePort returns an address that no other test takes, also while nothing listens on it. Each
// process has a loopback address of its own, made from its id, and the ports lie below those that
// the kernel picks for outgoing connections.
func FreePort(t testing.TB) netip.AddrPort {
	t.Helper()
	pid := os.Getpid() // has 22 bits at most
	addr := netip.AddrFrom4([4]byte{127, 128 | byte(pid>>16), byte(pid >> 8), byte(pid)})
	for range 100 { // a service of the host may listen on a port of all addresses
		ap := netip.AddrPortFrom(addr, uint16(10000+portsTaken.Add(1)%20000))
		u, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(ap))
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp4", ap.String())
		_ = u.Close()
		if err == nil {
			_ = l.Close()
			return ap
		}
	}
	t.Fatal("no free port on", addr)
	return netip.AddrPort{}
}

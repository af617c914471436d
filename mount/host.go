// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum/slotaddr"
)

// Host holds what a mount uses of its host. A nil function stands for the host's real one;
// simulations supply their own.
type Host struct {
	Open   func(path string, o block.OpenOptions) (Device, error)
	Dial   func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) // gives up after a second
	Listen func(addr netip.AddrPort) (net.Listener, error)
	// ListenPacket opens the socket for elections; nil: package quorum does.
	ListenPacket func(addr netip.AddrPort) (net.PacketConn, error)
	// Addresses lists the addresses of the host. With ListenPacket, they are unknown by default.
	Addresses func() ([]netip.Addr, error)
	// SinceBoot is a clock that also counts while the host sleeps.
	SinceBoot func() time.Duration

	claims bool // devices are real ones, of which a mount takes exclusive use
	dials  bool // Dial is the real one
}

// Device is an open device with locks that end when the last request of the opener has ended; see
// [block.File].
type Device interface {
	block.Device
	LockSlot(slot int) error
	LockRid(rid format.Rid) error
	TestRid(rid format.Rid) (held bool, err error)
}

var _ Device = (*block.File)(nil)

func (h Host) withDefaults() Host {
	if h.Open == nil {
		h.claims = true
		h.Open = func(path string, o block.OpenOptions) (Device, error) { return block.Open(path, o) }
	}
	if h.Dial == nil {
		h.Dial, h.dials = rpc.DialTCP, true
	}
	if h.Listen == nil {
		h.Listen = func(addr netip.AddrPort) (net.Listener, error) { // Go sets SO_REUSEADDR
			return net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
		}
	}
	if h.Addresses == nil && h.ListenPacket == nil {
		h.Addresses = slotaddr.OfHost
	} else if h.Addresses == nil {
		h.Addresses = func() ([]netip.Addr, error) { return nil, errors.ErrUnsupported }
	}
	if h.SinceBoot == nil {
		h.SinceBoot = sinceBoot
	}
	return h
}

// connect opens a connection to the server at an address.
func (m *Mount) connect(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	if m.o.Host.dials && to.Addr().Is6() {
		own := m.ownSlot().addr
		return slotaddr.DialIPv6(ctx, own.Addr(), to)
	}
	return m.o.Host.Dial(ctx, to)
}

func sinceBoot() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // every kernel that runs this has it
	return time.Duration(ts.Nano())
}

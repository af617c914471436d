// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package slotaddr has the rules for the addresses of quorum slots: how a user types them, which of
// them a member can have, and how a mount connects to one. See
// doc/reference/format.md#quorum-slots.
package slotaddr

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Unicast reports whether a member can have the address. A slot does not store an interface, which
// a link-local IPv6 address would need.
func Unicast(ip netip.Addr) bool {
	if ip.Is4() {
		return ip.As4()[0] != 0 && !ip.IsMulticast() && ip != netip.AddrFrom4([4]byte{255, 255, 255, 255})
	}
	return ip.Is6() && !ip.Is4In6() && ip.Zone() == "" && !ip.IsUnspecified() && !ip.IsMulticast() &&
		!ip.IsLinkLocalUnicast()
}

// Family is "IPv4" or "IPv6".
func Family(ip netip.Addr) string {
	if ip.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

// HasIPv6 reports whether a slot has an IPv6 address.
func HasIPv6(cfg *format.QuorumConfig) bool { return firstOf(cfg, format.InetV6) >= 0 }

// CheckFamily refuses slots of both families: a member sends from the socket of its own address,
// which reaches only one family.
func CheckFamily(cfg *format.QuorumConfig) error {
	v4, v6 := firstOf(cfg, format.InetV4), firstOf(cfg, format.InetV6)
	if v4 < 0 || v6 < 0 {
		return nil
	}
	return fmt.Errorf("quorum slot %d has an IPv4 address and slot %d an IPv6 address: "+
		"all slots must have the same address family", v4, v6)
}

// firstOf returns the first slot with an address of the family, or -1.
func firstOf(cfg *format.QuorumConfig, family uint16) int {
	for nr := range cfg.Slots {
		if cfg.Slots[nr].Family == family {
			return nr
		}
	}
	return -1
}

const (
	connectTimeout = time.Second
	preferPublic   = 2 // IPV6_PREFER_SRC_PUBLIC
)

// DialIPv6 connects to a server within the second that the protocol allows. The server passes the
// source address to fence agents, which look the host up by it, but an IPv6 host often has several
// addresses and prefers a temporary one. So a member connects from the address of its slot. A mount
// without a slot passes the zero address, and connects from a permanent one.
func DialIPv6(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{Timeout: connectTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { // the connection also works without the two options
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_ADDR_PREFERENCES, preferPublic)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
		})
	}}
	if from.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	return d.DialContext(ctx, "tcp6", to.String())
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotaddr

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/format"
)

// Own is [SlotOf] for this host.
func Own(cfg *format.QuorumConfig) (int, error) {
	own, err := OfHost()
	if err != nil {
		return -1, err
	}
	return SlotOf(cfg, own)
}

// OfHost returns the addresses of this host. It asks the interfaces, since a host with
// ip_nonlocal_bind can bind any address, and no host can bind an IPv6 address that it still checks
// for duplicates.
func OfHost() (own []netip.Addr, _ error) {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	for _, a := range list {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, prefix.Addr())
		}
	}
	return own, nil
}

// SlotOf returns the slot that has one of a host's addresses, or -1. It fails if there are several.
func SlotOf(cfg *format.QuorumConfig, own []netip.Addr) (int, error) {
	var found, loopback []int
	for nr := range cfg.Slots {
		ip := cfg.Slots[nr].AddrPort().Addr()
		if slices.Contains(own, ip) {
			found = append(found, nr)
		} else if ip.IsLoopback() {
			loopback = append(loopback, nr)
		}
	}
	if found == nil {
		found = loopback // no interface lists 127.0.1.1, which Debian gives to the host's name
	}
	switch len(found) {
	case 0:
		return -1, nil
	case 1:
		return found[0], nil
	}
	var options []string
	for _, nr := range found {
		options = append(options, fmt.Sprintf("quorum_slot_nr=%d (%s)", nr, cfg.Slots[nr].AddrPort()))
	}
	return -1, fmt.Errorf("this host has the addresses of several quorum slots: give -o %s: %w",
		strings.Join(options, " or "), text.Explained(syscall.EINVAL))
}

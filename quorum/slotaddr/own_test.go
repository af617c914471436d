// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotaddr

import (
	"net/netip"
	"strings"
	"testing"

	"scoutfs/format"
)

func TestSlotOfHost(t *testing.T) {
	var own []netip.Addr
	for ip := range strings.FieldsSeq("127.0.0.1 10.0.0.2 10.1.0.2 fd00::2") {
		own = append(own, netip.MustParseAddr(ip))
	}
	const several = -2
	for slots, want := range map[string]int{
		"10.0.0.1 10.0.0.2": 1, "fd00::1 fd00::3 fd00::2": 2, "10.0.0.1": -1, "127.0.1.1": 0, "127.0.0.2 127.0.0.1": 1,
		"10.0.0.2 10.1.0.2": several, "127.0.0.1 127.0.0.1": several,
	} {
		var cfg format.QuorumConfig
		for nr, ip := range strings.Fields(slots) {
			cfg.Slots[nr] = format.InetOf(netip.AddrPortFrom(netip.MustParseAddr(ip), uint16(1+nr)))
		}
		if got, err := SlotOf(&cfg, own); got != max(want, -1) || (err != nil) != (want == several) {
			t.Errorf("%s: slot %d, %v, want %d", slots, got, err, want)
		}
	}
}

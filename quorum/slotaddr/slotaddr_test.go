// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"scoutfs/format"
)

func TestParse(t *testing.T) {
	hosts := map[string]string{
		"four": "::ffff:10.0.0.1 10.0.0.1", "six.example.": "fe80::2 fd00::2", "dual": "fd00::3 10.0.0.3",
		"many": "10.0.0.5 10.0.0.4", "debian": "127.0.1.1", "both": "127.0.1.1 10.0.0.6",
		"localhost": "::1 127.0.0.1", "blocked": "0.0.0.0",
	}
	for _, c := range []struct{ given, want string }{
		{"0,10.0.0.1,5 14,10.0.0.1,65534", "map[0:10.0.0.1:5 14:10.0.0.1:65534]"},
		{"0,::1,5 1,FD00:0::1,5", "map[0:[::1]:5 1:[fd00::1]:5]"},
		{"0,four,5 1,four,6", "map[0:10.0.0.1:5 1:10.0.0.1:6]"},
		{"0,dual,5 1,four,5", "map[0:10.0.0.3:5 1:10.0.0.1:5]"},
		{"0,dual,5 1,six.example.,5", "map[0:[fd00::3]:5 1:[fd00::2]:5]"},
		{"0,localhost,5 1,localhost,6", "map[0:127.0.0.1:5 1:127.0.0.1:6]"},
		{"0,localhost,5 1,::1,6", "map[0:[::1]:5 1:[::1]:6]"},
		{"0,debian,5", "map[0:127.0.1.1:5]"},
		{"0,dual,5", "dual has several addresses, [10.0.0.3 fd00::3]"},
		{"0,many,5 1,four,5", "many has several addresses, [10.0.0.4 10.0.0.5]"},
		{"0,both,5", "both has several addresses"},
		{"0,debian,5 1,four,5", "loopback address 127.0.1.1 here, which the member of slot 1 cannot reach"},
		{"0,fd00::1,5 1,localhost,5", "loopback address ::1"},
		{"0,blocked,5", "no address that a member can use"},
		{"0,missing,5", "cannot resolve missing (no such host)"},
		{"0,::,5", "not a unicast IPv6"},
		{"0,ff02::1,5", "not a unicast IPv6"},
		{"0,224.0.0.1,5", "not a unicast IPv4"},
		{"0,fe80::1,5", "link-local"},
		{"0,fd00::1%eth0,5", "zone"},
		{"0,::ffff:10.0.0.1,5", "write it as 10.0.0.1"},
		{"0,[::1],5", "without brackets"},
		{"0,10.0.1,5", "ADDR must be"},
		{"0,10.0.0.256,5", "ADDR must be"},
		{"0,0x7f000001,5", "ADDR must be"},
		{"0,,5", "ADDR must be"},
		{"0,::1,65535", "PORT must be"},
		{"15,::1,5", "NR must be"},
		{"0,::1", "NR,ADDR,PORT"},
	} {
		asked, notes := map[string]bool{}, 0
		slots, err := Parse(strings.Fields(c.given), func(name string) (list []netip.Addr, err error) {
			if asked[name] {
				t.Errorf("%s: %s is resolved twice", c.given, name)
			}
			if asked[name] = true; hosts[name] == "" {
				return nil, &net.DNSError{Err: "no such host", Name: name}
			}
			for a := range strings.FieldsSeq(hosts[name]) {
				list = append(list, netip.MustParseAddr(a))
			}
			return list, nil
		}, func(string) { notes++ })
		if strings.HasPrefix(c.want, "map") {
			if got := fmt.Sprint(slots); err != nil || got != c.want || (notes > 0) != (len(asked) > 0) {
				t.Errorf("%s: %s, %v, %d notes; want %s", c.given, got, err, notes, c.want)
			}
		} else if !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), c.want) || notes > 0 {
			t.Errorf("%s: %v, %d notes; want %q", c.given, err, notes, c.want)
		}
	}
	if _, err := Parse([]string{"3,a,5", "3,b,5"}, nil, nil); err != TwiceError(3) {
		t.Errorf("a slot twice: %v", err)
	}
}

func TestCheckFamily(t *testing.T) {
	var cfg format.QuorumConfig
	cfg.Slots[2] = format.InetOf(netip.MustParseAddrPort("[::1]:5"))
	if err := CheckFamily(&cfg); err != nil || !HasIPv6(&cfg) {
		t.Errorf("one IPv6 slot: %v", err)
	}
	cfg.Slots[7] = format.InetOf(netip.MustParseAddrPort("10.0.0.1:5"))
	if err := CheckFamily(&cfg); err == nil || !strings.Contains(err.Error(), "slot 7 has an IPv4 address and slot 2") {
		t.Errorf("both families: %v", err)
	}
}

func TestForServerAddr(t *testing.T) {
	var cfg format.QuorumConfig
	for nr, a := range map[int]string{0: "[fd00::1]:5", 3: "[fd00::2]:5", 4: "[fd00::2]:6"} {
		cfg.Slots[nr] = format.InetOf(netip.MustParseAddrPort(a))
	}
	for value, want := range map[string]string{
		"fd00::1":     "give quorum_slot_nr=0 ([fd00::1]:5) instead",
		"[fd00::1]:9": "give quorum_slot_nr=0 ([fd00::1]:5) instead",
		"[fd00::2]:6": "give quorum_slot_nr=4 ([fd00::2]:6) instead",
		"fd00::2":     "give quorum_slot_nr=3 ([fd00::2]:5) or quorum_slot_nr=4 ([fd00::2]:6) instead",
		"10.0.0.1":    "no quorum slot has that address",
		"":            "no quorum slot has that address",
	} {
		if got := ForServerAddr(&cfg, value); !strings.HasPrefix(got, want) {
			t.Errorf("%q: %s; want %s", value, got, want)
		}
	}
}

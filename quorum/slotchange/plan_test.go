// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotchange

import (
	"errors"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"scoutfs/quorum"
)

// tables returns all valid tables of four slots and four addresses.
func tables() (all []Table) {
	for n := range 5 * 5 * 5 * 5 {
		var t Table
		for nr := 0; n > 0; nr++ {
			if n%5 != 0 {
				t[nr] = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(n % 5)}), 4000)
			}
			n /= 5
		}
		if t.Validate() == nil {
			all = append(all, t)
		}
	}
	return all
}

// walk makes steps, and follows the advice, until it has the table or is refused.
func walk(t *testing.T, c Cluster, r Request) (steps int, refusal *Obstacle) {
	for ; c.Slots != r.Slots; steps++ {
		c.Voting = c.Mounted
		slot, o := c.Next(r)
		switch {
		case o != nil && o.Errno != syscall.EBUSY:
			return steps, o
		case o != nil:
			c.Mounted ^= 1 << (o.Text[len("slot ")] - '0')
		case c.Slots[slot].IsValid():
			c.Slots[slot] = netip.AddrPort{}
		default:
			c.Slots[slot] = r.Slots[slot]
		}
		all := c.Slots.except(Table{})
		if steps > 20 || c.Mounted&^all != 0 || c.Mounted.count() < quorum.VotesNeeded(all.count()) ||
			c.Slots.Validate() != nil {
			t.Fatalf("step %d to %v leaves %+v", steps, r, c)
		}
	}
	return steps, nil
}

// Each step leaves a valid table with a majority, and removes no mounted slot. A refusal comes
// before the first step, and a gradual change to three slots always arrives.
func TestEveryChange(t *testing.T) {
	list := tables()
	for n := 0; n < len(list); n += 11 {
		have := list[n]
		all := have.except(Table{})
		for _, want := range list {
			for mounted := range Set(16) {
				if mounted&^all != 0 || mounted.count() < quorum.VotesNeeded(all.count()) {
					continue
				}
				c := Cluster{Slots: have, Mounted: mounted}
				if steps, o := walk(t, c, Request{Slots: want}); o != nil && steps > 0 {
					t.Fatalf("%+v to %v is refused half way: %v", c, want, o)
				}
				_, o := walk(t, c, Request{Slots: want, Gradual: true})
				if o != nil && want.except(Table{}).count() > 2 {
					t.Fatalf("%+v to %v: %v", c, want, o)
				}
			}
		}
	}
}

func TestDeafMemberDoesNotCount(t *testing.T) {
	list := tables()
	want := list[len(list)-1]
	c := Cluster{Slots: want, Mounted: 0b111, Voting: 0b011}
	c.Slots[3] = netip.AddrPort{}
	for gradual, why := range map[bool]string{false: "no majority", true: "does not hear"} {
		if _, o := c.Next(Request{want, gradual}); o == nil || !strings.Contains(o.Text, why) {
			t.Errorf("gradual=%t: %v", gradual, o)
		}
	}
}

func TestBadRequests(t *testing.T) {
	good := tables()[0]
	twice := Table{good[0], good[0]}
	for name, b := range map[string][]byte{
		"short": Request{Slots: good}.Encode()[:490], "long": encode(good.Config(0), 0, "x"),
		"flags": encode(good.Config(0), 2, ""), "empty": Request{}.Encode(), "twice": Request{Slots: twice}.Encode(),
	} {
		if _, err := DecodeRequest(b); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSlotInTheWayGoesFirst(t *testing.T) {
	list := tables()
	a := list[len(list)-1]
	if _, o := walk(t, Cluster{Slots: Table{a[0], a[1]}, Mounted: 0b11}, Request{Table{1: a[2]}, true}); o != nil {
		t.Error(o)
	}
}

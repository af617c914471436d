// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/mount"
)

func slotUnusable(f *Facts, found report) {
	if why := f.Vitals.Cluster.SlotError; why != "" {
		found(f.command("quorum-status -p"), "this mount cannot vote: %s", why)
	}
}

// hostOf returns the address of a slot without its port.
func hostOf(s mountstate.Slot) netip.Addr {
	addr, _ := netip.ParseAddrPort(s.Address) // a daemon has printed it
	return addr.Addr()
}

// strangeAddresses explains why the mount has no slot, if its host has the address of none.
func strangeAddresses(c *mountstate.Cluster) string {
	isOwn := func(s mountstate.Slot) bool {
		return hostOf(s).IsLoopback() || slices.Contains(c.HostAddresses, hostOf(s).String())
	}
	if c.Slot != nil || c.HostAddresses == nil || slices.ContainsFunc(c.Slots, isOwn) {
		return ""
	}
	return "; this host has the address of no quorum slot, only " + strings.Join(c.HostAddresses, ", ") +
		": if it should vote, correct its address or the slots"
}

// adviseMembers says how to get the members back that do not answer. It asks for a mount only if
// no mount is known that may be meant for the slot.
func adviseMembers(v *mount.Vitals) string {
	c := &v.Cluster
	hasClient := c.Rid != "" && c.Slot == nil || slices.ContainsFunc(v.Mounts, func(p mount.Peer) bool {
		return p.Answers && p.Role == mount.RoleClient
	})
	slots := make(map[string][]string) // by advice
	for _, s := range c.Slots {
		host := hostOf(s).String()
		isThere := slices.Contains(c.HostAddresses, host) && c.Slot == nil ||
			slices.ContainsFunc(v.Mounts, func(p mount.Peer) bool {
				return p.Answers && p.Address == host && p.Slot == nil && !hostOf(s).IsLoopback()
			})
		var advice string
		switch {
		case isSlotUp(v, &s):
			continue
		case isThere:
			advice = "check quorum_slot_nr and scoutfs health on the host that has mounted without the slot of "
		case s.State != mountstate.SlotUnmounted:
			advice = "check the network and the host of "
		case hasClient || v.Space == nil: // without a server, the mounts of other hosts are not known
			advice = "see scoutfs health on the host that should have the address "
		default:
			advice = "mount the volume with the slot of "
		}
		slots[advice] = append(slots[advice], s.Address)
	}
	var list []string
	for _, advice := range slices.Sorted(maps.Keys(slots)) {
		list = append(list, advice+strings.Join(slots[advice], ", "))
	}
	return cmp.Or(strings.Join(list, "; "), "check the network") + strangeAddresses(c)
}

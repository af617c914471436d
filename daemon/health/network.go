// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/mount"
)

// settleSecs is the age from which a member's daemon must have been heard by the other members.
const settleSecs = 5

// slotAddress returns the address and port of a slot.
func slotAddress(c *mountstate.Cluster, slot int) string {
	if i := slices.IndexFunc(c.Slots, func(s mountstate.Slot) bool { return s.Slot == slot }); i >= 0 {
		return c.Slots[i].Address
	}
	return fmt.Sprint("slot ", slot)
}

// otherSlots lists the addresses of the slots in some states, except for the mount's own slot.
func otherSlots(c *mountstate.Cluster, states ...string) string {
	var list []string
	for _, s := range c.Slots {
		if slices.Contains(states, s.State) && (c.Slot == nil || *c.Slot != s.Slot) {
			list = append(list, s.Address)
		}
	}
	return strings.Join(list, ", ")
}

func serverUnreachable(f *Facts, found report) {
	if u := f.Vitals.Cluster.Unreachable; u != nil {
		found(f.command("quorum-status -p"), "this mount cannot connect to the leader at %s by TCP (%s, for %d s): "+
			"if the mount of slot %d runs, open that port in the firewalls between the hosts",
			u.Address, u.Error, u.Secs, u.Slot)
	}
}

// memberUnreachable reports the members that miss the datagrams of members that answer through the
// server. Members of the original send none while they follow, and report no version.
func memberUnreachable(f *Facts, found report) {
	v := f.Vitals
	for _, to := range v.Mounts {
		var senders []string
		for _, from := range v.Mounts {
			if from.Slot != nil && from.Age != nil && *from.Age >= settleSecs && to.Unheard>>uint(*from.Slot)&1 != 0 {
				senders = append(senders, slotAddress(&v.Cluster, *from.Slot))
			}
		}
		if senders != nil && to.Slot != nil {
			found.about(slotAddress(&v.Cluster, *to.Slot))(f.command("quorum-status -p"),
				"the member of slot %d at %s receives nothing by UDP from %s, so "+
					"elections can fail: open these ports for UDP in the firewalls between the hosts",
				*to.Slot, slotAddress(&v.Cluster, *to.Slot), strings.Join(senders, ", "))
		}
	}
}

// noMajority leaves slots that are merely not mounted to [quorumAtRisk].
func noMajority(f *Facts, found report) {
	v := f.Vitals
	c := &v.Cluster
	if c.Slot == nil || c.LeaderSlot == nil || *c.Slot != *c.LeaderSlot {
		return
	}
	up := 0
	var silent []string
	for _, s := range c.Slots {
		if isSlotUp(v, &s) {
			up++
		} else if s.State == mountstate.SlotSilent {
			silent = append(silent, s.Address)
		}
	}
	if up < c.VotesNeeded && silent != nil {
		found(f.command("quorum-status -p"), "this leader hears %d of the %d members, and waits for a majority of %d "+
			"before it fences a host: check the network and the hosts of %s", up, len(c.Slots), c.VotesNeeded,
			strings.Join(silent, ", "))
	}
}

// whyNoLeader names the cause as far as the mount can tell it, and the ports that it depends on.
func whyNoLeader(v *mount.Vitals) string {
	c := &v.Cluster
	up := 0
	for _, s := range c.Slots {
		// An answer through the server is no vote.
		if isSlotUp(v, &s) && s.State != mountstate.SlotSilent {
			up++
		}
	}
	silent := otherSlots(c, mountstate.SlotSilent)
	switch {
	case c.Slot == nil && up == 0 && c.ServerError != "": // the mount cannot take its slot yet
		return c.ServerError
	case c.Slot == nil && c.Unreachable != nil:
		return fmt.Sprintf("slot %d was elected, but this mount cannot connect to it", c.Unreachable.Slot) +
			strangeAddresses(c)
	case c.Slot != nil && v.Space != nil && silent != "":
		return fmt.Sprintf("a server answers, but this member at %s receives nothing by UDP from %s: "+
			"check the firewalls", slotAddress(c, *c.Slot), silent)
	case up >= c.VotesNeeded && c.ServerError != "": // with fewer members the error may be an old one
		return c.ServerError
	case up >= c.VotesNeeded && (c.Slot == nil || len(c.Slots) == 1):
		return "enough members answer for an election: if none wins within a minute, read their logs"
	}
	why := fmt.Sprintf("an election needs %d of the %d members: %s (if their hosts are gone for good, see "+
		"scoutfs change-quorum-config --help)", c.VotesNeeded, len(c.Slots), adviseMembers(v))
	if up == 1 && len(c.Slots) == 2 && silent != "" {
		why = "this member does not hear the other one, and waits while that one may lead: check its host and " +
			"the network"
	} else if up >= c.VotesNeeded {
		why = "this member hears enough members for an election: if none wins within a minute, read their logs"
	}
	if c.Slot == nil {
		if mounted := otherSlots(c, mountstate.SlotMounted); mounted != "" {
			why += "; the members must reach each other by UDP at " + mounted
		}
		return why
	}
	if silent != "" {
		why += fmt.Sprintf("; this member at %s receives nothing by UDP from %s", slotAddress(c, *c.Slot), silent)
	}
	if heard := otherSlots(c, mountstate.SlotFollower); heard != "" {
		why += "; check that it reaches " + heard + " by UDP"
	}
	return why
}

// portHint completes a message about a mount that does not answer through the server.
func portHint(c *mountstate.Cluster) string {
	if c.LeaderSlot == nil {
		return ""
	}
	return "; all mounts must reach the leader at " + slotAddress(c, *c.LeaderSlot) + " by TCP"
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"scoutfs/mount"
)

// needsAgent reports whether only a fence agent on the host of the leader can fence the lost mount.
// This is the one place that knows the other ways to fence.
func needsAgent(v *mount.Vitals, leader, lost *mount.Peer) bool {
	return onOtherHosts(leader, lost) && !(v.Reservation.Covers(leader.Rid) && v.Reservation.Covers(lost.Rid))
}

// fenceAddresses returns the addresses by which a request can name the host of a mount. A leader is
// fenced by the address of its slot, and any other mount by that of its connection.
func fenceAddresses(v *mount.Vitals, p *mount.Peer) []string {
	list := []string{p.Address}
	for _, s := range v.Cluster.Slots {
		if addr, err := netip.ParseAddrPort(s.Address); err == nil && s.Rid == p.Rid {
			list = append(list, addr.Addr().String())
		}
	}
	return list
}

func cannotFence(f *Facts, found report) {
	v := f.Vitals
	var hosts, lacking []string
	for _, p := range v.Mounts {
		if p.Role == mount.RoleClient || p.AgentRefused {
			continue
		}
		for _, q := range v.Mounts {
			missing := slices.DeleteFunc(fenceAddresses(v, &q), p.AgentReach.Has)
			if len(missing) > 0 && needsAgent(v, &p, &q) {
				hosts, lacking = append(hosts, cmp.Or(p.Host, p.Address)), append(lacking, missing...)
			}
		}
	}
	if hosts != nil {
		slices.Sort(lacking)
		found("scoutfs fence --test", "the fence agent on %s cannot switch off %s: with the leader there, the death "+
			"of such a host stops the volume until an administrator confirms it; use the agent scoutfs-fence-hosts "+
			"there, list the hosts in /etc/scoutfs/fence-hosts.conf, and give no two of them the same switch",
			strings.Join(slices.Compact(hosts), ", "), strings.Join(slices.Compact(lacking), ", "))
	}
}

// quorumAtRisk does not report a volume of one host with all its members, which is as safe as it
// can be.
func quorumAtRisk(f *Facts, found report) {
	v, c := f.Vitals, &f.Vitals.Cluster
	if c.LeaderSlot == nil || v.Space == nil || v.Mounts == nil {
		return
	}
	var up []string // rids
	for _, s := range c.Slots {
		if isSlotUp(v, &s) {
			up = append(up, s.Rid)
		}
	}
	if len(up) <= c.VotesNeeded && len(up) < len(c.Slots) {
		found(f.command("quorum-status -p"), "the loss of one more member stops the volume: an election needs %d of "+
			"the %d members, and has %d; %s", c.VotesNeeded, len(c.Slots), len(up), adviseMembers(v))
		return
	}
	for _, p := range v.Mounts {
		lost, others := 0, false
		for _, q := range v.Mounts {
			if onOtherHosts(&p, &q) {
				others = true
			} else if slices.Contains(up, q.Rid) {
				lost++
			}
		}
		if others && lost > 0 && len(up)-lost < c.VotesNeeded {
			found("scoutfs change-quorum-config --help", "the loss of host %s stops the volume on the other hosts, "+
				"since an election needs a member there: give three hosts a quorum slot each",
				cmp.Or(p.Host, p.Address))
			return
		}
	}
}

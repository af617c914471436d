// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"
	"time"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// hostsToFence returns the mounts that only the running fence daemon of this host could fence, if
// this mount led.
func (f *Facts) hostsToFence() []mount.Peer {
	v := f.Vitals
	i := slices.IndexFunc(v.Mounts, func(p mount.Peer) bool {
		return p.Self && p.Role != mount.RoleClient && p.FenceAgent != nil && *p.FenceAgent && !p.AgentRefused
	})
	return slices.DeleteFunc(slices.Clone(v.Mounts), func(p mount.Peer) bool {
		return i < 0 || !needsAgent(v, &v.Mounts[i], &p) || !v.Mounts[i].AgentReach.Has(p.Address) // see cannotFence
	})
}

func (f *Facts) isSwitchOf(s proof.Switch, p mount.Peer) bool {
	return slices.ContainsFunc(fenceAddresses(f.Vitals, &p), (&proof.Reach{Hosts: s.Hosts}).Has)
}

func switchFailing(f *Facts, found report) {
	peers := f.hostsToFence()
	for _, s := range f.host().Switches {
		i := slices.IndexFunc(peers, func(p mount.Peer) bool { return f.isSwitchOf(s, p) })
		if i < 0 {
			continue
		}
		var problem string
		switch age := peers[i].Age; {
		case s.State == proof.SwitchUnasked:
			problem = "has not answered yet: ask again in a minute"
		case s.State == proof.SwitchFailing:
			problem = "reports no power state, so it cannot fence that host: check its address and password"
		case s.State == proof.SwitchOff && age != nil && float64(*age) > time.Since(s.Asked).Seconds():
			problem = "reports that the power is off, but the host runs: name the right switch"
		default:
			continue
		}
		found.about(peers[i].Address)("scoutfs fence --test",
			"the switch of %s in line %d of the table of hosts %s", peers[i].Address, s.Line,
			problem)
	}
}

func switchNotices(f *Facts, found report) {
	var hosts []string
	for _, p := range f.hostsToFence() {
		if !slices.ContainsFunc(f.host().Switches, func(s proof.Switch) bool { return f.isSwitchOf(s, p) }) {
			hosts = append(hosts, p.Address)
		}
	}
	if hosts != nil && f.Host != nil {
		found("scoutfs fence --test", "it is not checked whether %s can be fenced: test an agent or a command of your "+
			"own yourself", strings.Join(slices.Compact(hosts), ", "))
	}
}

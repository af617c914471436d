// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// threeHosts has three members on their own hosts, as slot 2 sees them. Slot 0 leads.
func threeHosts() *mount.Vitals {
	v := healthy().Vitals
	v.Cluster.Slot = new(2)
	v.Mounts[2].Self, v.Mounts[2].Role, v.Mounts[2].FenceAgent = true, mount.RoleMember, new(true)
	for i := range v.Mounts {
		p, s := &v.Mounts[i], &v.Cluster.Slots[i]
		p.Slot, p.Age, s.Rid, s.Address = new(i), new(60), p.Rid, fmt.Sprintf("%s:70%d", p.Address, i)
	}
	return v
}

func loseLeader(v *mount.Vitals, states ...string) {
	v.Cluster.LeaderSlot, v.Cluster.Server = nil, nil
	for i, state := range states {
		v.Cluster.Slots[i].State = state
	}
}

func loseServer(v *mount.Vitals, states ...string) {
	loseLeader(v, states...)
	v.Space, v.Mounts = nil, []mount.Peer{}
}

// judged matches all findings, one in a line, against a pattern.
func judged(t *testing.T, cases map[string]func(*mount.Vitals)) {
	t.Helper()
	for want, change := range cases {
		v := threeHosts()
		change(v)
		_, found := Judge(Facts{Dir: "/m", Vitals: v})
		var lines []string
		for _, f := range found {
			lines = append(lines, f.Code+" "+f.Message)
		}
		if got := strings.Join(lines, "\n"); !regexp.MustCompile(`\A` + want + `\z`).MatchString(got) {
			t.Errorf("want %s, got:\n%s", want, got)
		}
	}
}

func TestFirewall(t *testing.T) {
	type v = *mount.Vitals
	const silent, follower, mounted = mountstate.SlotSilent, mountstate.SlotFollower, mountstate.SlotMounted
	judged(t, map[string]func(v){
		`(?:a member that has just started)?`: func(v v) { v.Mounts[0].Unheard, *v.Mounts[1].Age = 1<<1, 1 },
		`(?:a member of the original)?`:       func(v v) { v.Mounts[0].Unheard, v.Mounts[1].Age = 1<<1, nil },
		`no_leader .* at 192.0.2.3:702 receives nothing by UDP from 192.0.2.1:700, 192.0.2.2:701: .*\n` +
			`member_unreachable .* 192.0.2.3:702 .* UDP from 192.0.2.1:700, 192.0.2.2:701, .*`: func(v v) {
			loseLeader(v, silent, silent)
			v.Mounts[2].Unheard = 1<<0 | 1<<1
		},
		`no_leader no leader: a server answers, .* by UDP from 192.0.2.1:700: .*`: func(v v) { loseLeader(v, silent) },
		`member_unreachable .* at 192.0.2.1:700 receives nothing by UDP from 192.0.2.3:702, .*`: func(v v) {
			v.Mounts[0].Unheard = 1 << 2
		},
		`no_leader .* needs 2 .* at 192.0.2.3:702 .* by UDP from 192.0.2.1:700\nmember_unresp.*`: func(v v) {
			loseServer(v, silent, mountstate.SlotUnmounted)
		},
		`no_leader .* does not hear the other one, .* by UDP from 192.0.2.2:701\nmember_unresp.*`: func(v v) {
			loseServer(v, silent, silent)
			v.Cluster.Slots, v.Cluster.VotesNeeded = v.Cluster.Slots[1:], 1
		},
		`no_leader .* hears enough .* reaches 192.0.2.1:700 by UDP`: func(v v) {
			loseServer(v, follower, mountstate.SlotUnmounted)
		},
		`no_leader .* by UDP at 192.0.2.1:700, 192.0.2.2:701`: func(v v) {
			loseServer(v, mounted, mounted, mountstate.SlotUnmounted)
			v.Cluster.Slot = nil
		},
		`no_leader no leader: slot 0 was elected, .*\nserver_unreachable .* 192.0.2.1:700 by TCP \(no answer, .*`: func(
			v v) {
			loseServer(v, mounted, mounted, mounted)
			v.Cluster.Slot = nil
			v.Cluster.Unreachable = &mountstate.Unreachable{Address: "192.0.2.1:700", Error: "no answer"}
		},
		`server_not_ready .* 192.0.2.1:700 by TCP`: func(v v) { v.Space = nil },
	})
}

func TestSurvival(t *testing.T) {
	type v = *mount.Vitals
	reach := func(list ...string) *proof.Reach {
		r := &proof.Reach{}
		for _, a := range list {
			r.Hosts = append(r.Hosts, netip.MustParseAddr(a))
		}
		return r
	}
	oneHost := func(v v) {
		for i := range v.Mounts {
			v.Mounts[i].Host, v.Mounts[i].AgentReach = "h", reach()
		}
	}
	oneSlot := func(v v) { v.Cluster.Slots, v.Cluster.VotesNeeded = v.Cluster.Slots[:1], 1 }
	judged(t, map[string]func(v){
		`(?:all other hosts)?`:      func(v v) { v.Mounts[2].AgentReach = reach("192.0.2.1", "192.0.2.2") },
		`(?:one host)?`:             oneHost,
		`(?:one host with a slot)?`: func(v v) { oneHost(v); oneSlot(v) },
		`(?:two slots)?`:            func(v v) { v.Cluster.Slots, v.Cluster.VotesNeeded = v.Cluster.Slots[:2], 1 },
		`(?:a client)?`:             func(v v) { v.Mounts[2].Role, v.Mounts[2].AgentReach = mount.RoleClient, reach() },
		`cannot_fence the fence agent on h1 cannot switch off 192.0.2.2, 192.0.2.3: .*`: func(v v) {
			v.Mounts[0].AgentReach = reach()
		},
		`cannot_fence .* on h3 cannot switch off 2001:db8::2: .*`: func(v v) {
			v.Mounts[2].AgentReach, v.Cluster.Slots[1].Address = reach("192.0.2.1", "192.0.2.2"), "[2001:db8::2]:7"
		},
		`cannot_fence .* on h cannot .*`: func(v v) {
			oneHost(v)
			v.Mounts[0].Elsewhere, v.Mounts[1].Elsewhere = true, true
		},
		`quorum_at_risk .* needs 2 of the 3 members, and has 2; .* 192.0.2.2:701`: func(v v) {
			v.Cluster.Slots[1].State, v.Mounts = mountstate.SlotUnmounted, append(v.Mounts[:1], v.Mounts[2])
		},
		`quorum_at_risk the loss of host h1 .*`: oneSlot,
		`quorum_at_risk the loss of host h2 .*`: func(v v) { v.Mounts[2].Host = "h2" },
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
)

// outlet has a state for each plug, and logs what it switches on.
const outlet = `#!/bin/sh
while IFS='=' read -r name value; do eval $name=$value; done
[ ! -e DIR/broken$plug ] || { echo wrong password $password; exit 1; }
read state <DIR/power$plug
case $action in
off) [ $state = OFF ] || echo Success: Powered OFF; echo OFF >DIR/power$plug ;;
on) echo ON >DIR/power$plug; printf "on$plug " >>DIR/starts ;;
*) echo "Status: $state"; [ $state = ON ] || exit 2
esac`

// site has a host that can be lost. It is also the ledger of its volume.
type site struct {
	*fenceHost
	agent            *HostsAgent
	vitals           *mount.Vitals
	blocks           proof.Blocks
	awaited, refuses bool
	lost             int
	log              strings.Builder
}

func (s *site) read() ([][]proof.Event, error) {
	list, err := s.blocks.History()
	for i := range list {
		list[i].Awaited = s.awaited
	}
	return [][]proof.Event{list}, err
}

func (s *site) add(events ...proof.Event) error {
	if s.refuses {
		return simdisk.ErrInjected
	}
	for i := range events {
		events[i].Host = netip.MustParseAddr("192.0.2.1")
		events[i].Time = time.Now()
	}
	return s.blocks.AddHistory(events...)
}

func withSite(t *testing.T, table string, test func(*site)) {
	h, a, v := newHostsAgent(t, sshDown)
	h.write("fence_mock", outlet, 0o755)
	h.write("fence_vmware_rest", outlet, 0o755)
	h.write("table", "192.0.2.1 DIR/"+table+" ssh=no password=hunter2", 0o600)
	v.Cluster.Fencing = []mountstate.Fence{}
	synctest.Test(t, func(t *testing.T) {
		h.t = t
		disk := simdisk.New(1<<20, simdisk.Options{})
		s := &site{fenceHost: h, agent: a, vitals: v, blocks: proof.BlocksOf(disk, &format.Super{})}
		a.histories = s
		test(s)
	})
}

// lose has the host fenced with two new mounts.
func (s *site) lose() {
	s.t.Helper()
	for i := range s.vitals.Mounts {
		s.lost++
		s.vitals.Mounts[i] = mount.Peer{Rid: fmt.Sprintf("%016x", s.lost), Address: "192.0.2.1"}
	}
	if err := s.agent.Fence(s.t.Context(), format.Rid(s.lost)); err != nil {
		s.t.Error(err)
	}
}

// expect starts a new daemon, and compares what it switches on and what the history says then.
func (s *site) expect(starts, power string) {
	s.t.Helper()
	s.write("starts", "", 0o600)
	r := reviver{s.agent, slog.New(slog.NewTextHandler(&s.log, nil)), make(map[string]time.Time)}
	for range 3 {
		r.step(s.t.Context())
		time.Sleep(powerOnRetry)
	}
	list, _ := s.blocks.History()
	got := list[len(list)-1].Power
	if list[len(list)-1].Closed {
		got += " closed"
	}
	if on := s.fenceHost.read("starts"); on != starts || got != power || strings.Contains(s.log.String(), "hunter2") {
		s.t.Errorf("switched %q and recorded %q, want %q and %q\n%s", on, got, starts, power, &s.log)
	}
}

func TestHostThatKeepsFailingStaysOff(t *testing.T) {
	withSite(t, "fence_mock power_on=yes", func(s *site) {
		for range powerOnMax {
			s.lose()
			s.expect("on", "on")
			s.vitals.Cluster.Fencing = nil // a follower's host does it too
		}
		s.lose()
		s.expect("", "kept_off")
		time.Sleep(proof.PowerWindow)
		s.expect("", "kept_off")
		s.vitals.Mounts[0] = mount.Peer{Rid: otherRid, Address: "192.0.2.1", Answers: true}
		s.expect("", "kept_off closed")
		s.lose()
		s.expect("on", "on")
	})
}

func TestPowerOnWaits(t *testing.T) {
	withSite(t, "fence_mock power_on=yes", func(s *site) {
		s.lose()
		for _, obstacle := range []*bool{&s.awaited, &s.refuses} {
			*obstacle = true
			s.expect("", "due")
			*obstacle = false
		}
		s.vitals.Cluster.Fencing = []mountstate.Fence{{Address: "192.0.2.1"}}
		s.expect("", "due")
		s.vitals.Cluster.Fencing[0].Fenced = true
		s.write("fence_mock", "#!/bin/sh\ncat; echo Status: OFF; exit 2", 0o755)
		s.expect("", "failed")
		s.write("fence_mock", outlet, 0o755)
		s.expect("on", "on")

		s.lose()
		time.Sleep(powerOnExpiry)
		s.expect("", "due")
		s.write("table", "", 0o600)
		s.expect("", "due closed")
	})
}

func TestPowerOnFollowsTheTable(t *testing.T) {
	withSite(t, "fence_mock", func(s *site) {
		s.lose()
		s.expect("", "")
		for _, line := range []string{"fence_mock power_on=maybe", "fence_mock power_on=1\n192.0.2.1 fence_brocade"} {
			s.write("table", "192.0.2.1 "+line, 0o600)
			if _, err := readTable(s.path("table")); !strings.Contains(fmt.Sprint(err), "power_on") {
				t.Errorf("%s: %v", line, err)
			}
		}
	})
	withSite(t, "fence_vmware_rest power_on=yes", func(s *site) {
		s.lose()
		s.expect("on", "on")
		s.write("power", "OFF\n", 0o600)
		s.lose()
		s.expect("", "found_off")
	})
	withSite(t, "fence_mock plug=1 power_on=yes\n192.0.2.1 DIR/fence_mock level=2 plug=2", func(s *site) {
		s.write("power1", "ON\n", 0o600)
		s.write("power2", "ON\n", 0o600)
		s.lose()
		s.expect("on1", "on")
		s.write("broken1", "", 0o600)
		s.lose()
		s.write("fence_mock", strings.ReplaceAll(outlet, "broken", "none"), 0o755)
		s.expect("on2 on1", "on")
	})
}

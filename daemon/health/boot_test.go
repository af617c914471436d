// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// onHost makes the facts those of the leader on a host.
func onHost(h Host) func(*Facts, *mount.Vitals) {
	return func(f *Facts, v *mount.Vitals) {
		f.Host = &h
		v.Mounts[0].Self = true
		v.Mounts[1].Age = new(3600)
	}
}

func withSwitch(host, state string, age time.Duration) func(*Facts, *mount.Vitals) {
	s := proof.Switch{Hosts: []netip.Addr{netip.MustParseAddr(host)}, State: state, Asked: time.Now().Add(-age)}
	return onHost(Host{Switches: []proof.Switch{s}})
}

func TestNoticesOfTheHost(t *testing.T) {
	for want, h := range map[string]Host{
		"does not mount":   {HasSystemd: true},
		"gives up":         {HasSystemd: true, MountUnit: "m", MountsAtBoot: true, GivesUp: true},
		"no login":         {HasSystemd: true, MountUnit: "m", MountsAtBoot: true, BlocksLogins: true},
		"no archive agent": {HasSystemd: true, MountUnit: "m", MountsAtBoot: true},
		"not known":        {Unreadable: syscall.EACCES},
	} {
		f := healthy()
		f.ArchiveHealth = &Archive{HasArchive: true}
		onHost(h)(&f, f.Vitals)
		got := Notices(f)
		if len(got) != 2 || !strings.Contains(got[0].Message, want) || got[1].Code != "fencing_unchecked" {
			t.Errorf("want %q: %+v", want, got)
		}
	}
}

func TestNoAdviceToMountWhatIsMounted(t *testing.T) {
	withoutSlot := func(address string) func(*mount.Vitals) {
		return func(v *mount.Vitals) {
			v.Cluster.Slot = nil
			v.Cluster.HostAddresses = []string{address}
			v.Cluster.Slots[2] = mountstate.Slot{Slot: 2, Address: "192.0.2.3:702", State: mountstate.SlotUnmounted}
			v.Mounts[2].Role = mount.RoleClient
			v.Mounts[2].Slot = nil
			v.Mounts[2].Address = address
		}
	}
	judged(t, map[string]func(*mount.Vitals){
		`quorum_at_risk [^;]*; check quorum_slot_nr [^;]* 192.0.2.3:702`: withoutSlot("192.0.2.3"),
		`quorum_at_risk [^;]*; see [^;]*; .* only 192.0.2.7: .*`:         withoutSlot("192.0.2.7"),
		`no_leader .* members: see [^;]*; .* only 192.0.2.7: .*`: func(v *mount.Vitals) {
			withoutSlot("192.0.2.7")(v)
			loseServer(v, mountstate.SlotUnmounted, mountstate.SlotUnmounted)
		},
	})
}

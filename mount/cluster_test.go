// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"github.com/google/go-cmp/cmp"

	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// clusterStatus reads the status that a mount reports of its cluster.
func clusterStatus(t *testing.T, m *mount.Mount) (s mountstate.Cluster) {
	t.Helper()
	text, err := m.Status().Find("sysfs/quorum_status.json").Read()
	must(t, err)
	must(t, json.Unmarshal(text, &s))
	return s
}

// states are the slots' states, with a * for those with a received heartbeat.
func states(s *mountstate.Cluster) string {
	var list []string
	for _, slot := range s.Slots {
		text := slot.State
		if slot.Seen != nil {
			text += "*"
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

// TestClusterStatus compares the leader that members, a client and the device report, before,
// during and after the life of a cluster.
func TestClusterStatus(t *testing.T) {
	t.Parallel()
	v := newVol(t, 3)
	device := func() mountstate.Cluster {
		t.Helper()
		s, err := mount.DeviceStatus(t.Context(), v.meta)
		must(t, err)
		return s
	}
	if s := device(); s.LeaderSlot != nil || s.Server != nil || s.VotesNeeded != 2 ||
		states(&s) != "unmounted unmounted unmounted" {
		t.Errorf("new volume: %+v", s)
	}
	if _, err := mount.DeviceStatus(t.Context(), v.data); err == nil ||
		!strings.Contains(err.Error(), "not a metadata device") {
		t.Errorf("data device: %v", err)
	}
	members := v.openMembers(2)
	client := v.open(v.options(mountstate.NoSlot))

	leader := *clusterStatus(t, members[0]).LeaderSlot
	want := []string{"follower*", "follower*", "unmounted"}
	want[leader] = "leader*"
	for i, m := range members {
		var s mountstate.Cluster
		settled := func() bool { s = clusterStatus(t, m); return states(&s) == strings.Join(want, " ") }
		if !testenv.Until(waitAll, settled) {
			t.Fatalf("slot %d tells %q, want %q", i, states(&s), want)
		}
		if s.LeaderSlot == nil || *s.LeaderSlot != leader || s.Slot == nil || *s.Slot != i || s.Server.State != "up" ||
			s.Slots[i].Rid != s.Rid {
			t.Errorf("slot %d tells %+v", i, s)
		}
		if i != leader && (s.Fencing != nil || s.Server.Mounts != nil) {
			t.Errorf("slot %d knows what only the leader can: %+v", i, s)
		}
		if i == leader && (s.Fencing == nil || *s.Server.Mounts != 3 || *s.Server.Recovering != 0) {
			t.Errorf("the leader tells %+v, server %+v", s, s.Server)
		}
	}
	mounted := strings.ReplaceAll(strings.ReplaceAll(strings.Join(want, " "), "*", ""), "follower", "mounted")
	for _, s := range []mountstate.Cluster{clusterStatus(t, client), device()} {
		if s.LeaderSlot == nil || *s.LeaderSlot != leader || s.Slot != nil || s.Server.State != "up" ||
			states(&s) != mounted {
			t.Errorf("without a slot: %+v %s", s, states(&s))
		}
	}
	v.close(client)
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() { v.close(m) })
	}
	wg.Wait()
	s := device()
	if d := cmp.Diff("unmounted unmounted unmounted", states(&s)); d != "" || s.LeaderSlot != nil {
		t.Errorf("after the end: %s %+v", d, s)
	}
}

// TestLateMember: a member that has just started reports no other member as silent. Followers
// send a heartbeat once a second.
func TestLateMember(t *testing.T) {
	t.Parallel()
	v := newVol(t, 3)
	members := v.openMembers(2)
	opened := time.Now()
	members = append(members, v.open(v.options(2)))
	if s := clusterStatus(t, members[2]); strings.Contains(states(&s), mountstate.SlotSilent) &&
		time.Since(opened) < 3*time.Second {
		t.Errorf("after %v: %s", time.Since(opened), states(&s))
	}
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() { v.close(m) })
	}
	wg.Wait()
}

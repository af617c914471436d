// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"scoutfs/mount/mountstate"
)

// TestMissingMounts: quorum-status names the mounts that a new server waits for.
func TestMissingMounts(t *testing.T) {
	leader, mounts, missing := 1, 3, 1
	s := mountstate.Cluster{Fsid: "7c0b1f6e2a9d4358", Term: 4, LeaderSlot: &leader, Fencing: []mountstate.Fence{},
		Server: &mountstate.Server{
			State: "up", Mounts: &mounts, Recovering: &missing,
			Missing: []mountstate.Missing{{Rid: "5f0c1e88a4d97b32", Address: "10.0.0.3", Confirm: "COMMAND"}},
		}, Damage: "corrupt: block 7"}
	var out strings.Builder
	if err := printCluster(&out, &s); err != nil {
		t.Fatal(err)
	}
	const want = `volume 7c0b1f6e2a9d4358, term 4: slot 1 leads, its server is up with 3 mounts, 1 of them not back yet
slot  address  state  seen
not back yet: mount 5f0c1e88a4d97b32 of host 10.0.0.3
  if you are sure that it cannot write any more, run here: COMMAND
damage ended the server of this mount: corrupt: block 7
  unmount everywhere, with -f where that hangs, then run: scoutfs check --repair META DATA
`
	if out.String() != want {
		t.Errorf("%s", out.String())
	}
}

// TestServerError: with all votes and no leader quorum-status prints the server's error.
func TestServerError(t *testing.T) {
	s := mountstate.Cluster{Fsid: "7c0b1f6e2a9d4358", Term: 4, Slot: new(int), VotesNeeded: 1,
		ServerError: "no such address",
		Slots:       []mountstate.Slot{{Address: "10.0.0.1:53000", State: mountstate.SlotFollower}}}
	var out strings.Builder
	if err := printCluster(&out, &s); err != nil {
		t.Fatal(err)
	}
	if want := "this mount cannot lead, and tries again: no such address\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("%s", out.String())
	}
}

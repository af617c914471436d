// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"
)

// The status of a follower gets what only the leader knows, if the leader's mount is on this host.
func TestClusterOf(t *testing.T) {
	run, leader, follower := Dir(t.TempDir()), 1, 2
	for id, s := range map[string]mountstate.Cluster{
		"f.7c0b1f.r.1": {Slot: &leader, Fencing: []mountstate.Fence{{Rid: "5f0c"}}},
		"f.7c0b1f.r.2": {Slot: &follower},
	} {
		s.Fsid, s.LeaderSlot = "7c0b1f6e2a9d4358", &leader
		text, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		tree := run.StatusTree(id)
		_, err = run.Add(id, "data", fmt.Sprint("/mnt/", *s.Slot), mountstate.MountOptions{})
		err = errors.Join(err, os.MkdirAll(tree, 0o755), os.WriteFile(tree+"/quorum_status.json", text, 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := run.ClusterOf("/mnt/2/file", io.Discard, nil)
	if err != nil || *s.Slot != follower || s.Fencing != nil {
		t.Fatalf("the status of the follower is %+v: %v", s, err)
	}
	run.AskLeader(s)
	if len(s.Fencing) != 1 || *s.Slot != follower {
		t.Errorf("with the view of the leader it is %+v", s)
	}
	_, err = run.ClusterOf(t.TempDir(), io.Discard, nil)
	if err == nil || !strings.Contains(err.Error(), "on this host are /mnt/1, /mnt/2") {
		t.Errorf("a directory outside of the mounts: %v", err)
	}
}

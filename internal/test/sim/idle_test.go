// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/volume"
)

// An idle cluster commits nothing, and its old transactions delay neither the index nor merges.
func TestIdleCluster(t *testing.T) {
	for _, mounts := range []int{1, 4} {
		t.Run(fmt.Sprint(mounts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testIdleCluster(t, mounts) })
		})
	}
}

func testIdleCluster(t *testing.T, mounts int) {
	c := newCluster(t, 1, 1, mounts-1)
	var users []*user
	for _, h := range c.hosts {
		users = append(users, newUser(t, h))
	}
	leader := users[0]
	rests := func(when string) {
		time.Sleep(40 * time.Second)
		_, before := c.lastSuper()
		time.Sleep(2 * time.Minute)
		if _, after := c.lastSuper(); after != before {
			t.Errorf("%s: %d writes of the super block in two idle minutes, want 0", when, after-before)
		}
	}
	rests("after mounting")
	for _, u := range users {
		ino := u.create("new")
		time.Sleep(11 * time.Second)
		entry := volume.WalkEntry{Major: u.stat(ino).MetaSeq, Ino: ino}
		list, err := leader.WalkInodes(root, volume.IndexMetaSeq, entry, entry, 1)
		if len(list) != 1 {
			t.Errorf("the index lacks %v after 11 s: %v", entry, err)
		}
		s, err := u.Statfs(root)
		spare := (s.Bfree-s.Bavail)/format.SmallPerLarge - uint64(16370+18311*mounts+4092*(mounts+2))
		if s.Ffree != 32*spare {
			t.Errorf("%d free inodes, want %d: %v", s.Ffree, 32*spare, err)
		}
	}
	rests("after changes")
	for _, u := range slices.Backward(users[1:]) {
		u.ok(u.m.Close(t.Context()))
	}
	if mounts > 1 {
		rests("after unmounts")
		if leader.m.Counters()["log_merge_complete"] == 0 {
			t.Error("the log trees of the mounts that have left were not merged")
		}
	}
	leader.ok(leader.m.Close(t.Context()))
	checkDisks(t, "at the end", disks{c.disks[metaDisk].Disk, c.disks[dataDisk].Disk})
}

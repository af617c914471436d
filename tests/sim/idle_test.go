// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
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
	rests := func(when string, mounted int) {
		time.Sleep(40 * time.Second)
		synctest.Wait() // a stamp can be due at this very time
		_, before := c.lastSuper()
		was := [2]simdisk.Counters{c.disks[metaDisk].Counters(), c.disks[dataDisk].Counters()}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		// Each second has a stamp on both devices, and a pulse of each follower on the data device.
		for disk, writers := range [2]int{metaDisk: 1, dataDisk: mounted} {
			now := c.disks[disk].Counters()
			writes, flushes := now.Writes-was[disk].Writes, now.Flushes-was[disk].Flushes
			if writes != int64(120*writers) || flushes != 0 {
				t.Errorf("%s: disk %d has %d writes and %d flushes in two idle minutes, want %d and 0",
					when, disk, writes, flushes, 120*writers)
			}
		}
		if _, after := c.lastSuper(); after != before {
			t.Errorf("%s: %d writes of the super block in two idle minutes, want 0", when, after-before)
		}
	}
	rests("after mounting", mounts)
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
	rests("after changes", mounts)
	for _, u := range slices.Backward(users[1:]) {
		u.ok(u.m.Close(t.Context()))
	}
	if mounts > 1 {
		rests("after unmounts", 1)
		if leader.m.Counters()["log_merge_complete"] == 0 {
			t.Error("the log trees of the mounts that have left were not merged")
		}
	}
	leader.ok(leader.m.Close(t.Context()))
	checkDisks(t, "at the end", disks{c.disks[metaDisk].Disk, c.disks[dataDisk].Disk})
}

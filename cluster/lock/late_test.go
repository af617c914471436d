// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// TestLate counts the periods in which mounts keep locks that they were asked for.
func TestLate(t *testing.T) {
	s := lock.NewServer(func() uint64 { return 1 })
	request := func(rid format.Rid, r lock.Range, mode format.LockMode) {
		s.Request(rid, uint64(rid), format.NetLock{Key: r.Start(), NewMode: mode})
	}
	expect := func(when string, periods int, want ...lock.Late) {
		t.Helper()
		if diff := cmp.Diff(want, s.Late(periods)); diff != "" {
			t.Errorf("%s: -want +got:\n%s", when, diff)
		}
	}
	a, b, idle := lock.InodeGroup(0), lock.InodeGroup(5000), lock.InodeGroup(9000)
	for _, r := range []lock.Range{a, b, idle} {
		request(1, r, format.LockWrite)
	}
	request(2, lock.Quota(), format.LockRead)
	s.Tick()
	request(3, a, format.LockRead)
	expect("just asked", 1)
	expect("just asked, of all", 0, lock.Late{Rid: 1, Locks: 1, Key: a.Start(), Mode: format.LockWrite})
	s.Tick()
	request(3, b, format.LockWrite)
	request(3, lock.Quota(), format.LockWrite)
	s.Tick()
	expect("two mounts", 1, lock.Late{1, 2, 2, a.Start(), format.LockWrite},
		lock.Late{2, 1, 1, lock.Quota().Start(), format.LockRead})
	s.InvalidateDone(1, format.NetLock{Key: a.Start(), NewMode: format.LockRead})
	expect("one given back", 1, lock.Late{1, 1, 1, b.Start(), format.LockWrite},
		lock.Late{2, 1, 1, lock.Quota().Start(), format.LockRead})
	s.Remove(1)
	s.InvalidateDone(2, format.NetLock{Key: lock.Quota().Start()})
	expect("all given back", 0)
}

func TestDescribe(t *testing.T) {
	for want, r := range map[string]lock.Range{
		"inodes 4096 to 5119":           lock.InodeGroup(5000),
		"index of changes 1024 to 2047": lock.Index(format.TypeMetaSeq, 1500), "deleted inodes": lock.Orphans(),
		"quota rules": lock.Quota(), "totals of xattrs": lock.Totl(), "index of xattrs": lock.XattrIndex(),
		"moves of directories": lock.Rename(),
	} {
		if got := lock.Describe(r.Start()); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

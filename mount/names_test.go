// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// keptNames is a kernel with one name, and without other caches.
type keptNames struct {
	coherence.NameConn
	names   coherence.NameRules
	expired atomic.Int32
}

func (*keptNames) DropUnusedNames() error { return nil }

func (k *keptNames) ExpireName(coherence.Name) error {
	k.expired.Add(1)
	return nil
}

// TestNamesExpireForAnotherLeader: a mount whose kernel has kept names expires them when it finds
// the server of another mount, although no mount has joined its own.
func TestNamesExpireForAnotherLeader(t *testing.T) {
	v := newVol(t, 3)
	members := v.openMembers(3)
	k := new(keptNames)
	o := v.options(mountstate.NoSlot)
	o.Kernel = coherence.Parts{Kernel: testvolume.IdleKernel{}, Names: &k.names}
	k.names.Init(k, coherence.Goroutines{}, o.Log)
	m := v.open(o)
	if _, err := m.Volume().Create(new(volume.Caller), format.RootIno, "kept", 0o644); err != nil {
		t.Fatal(err)
	}
	k.names.Restore(coherence.NameState{Kept: true})
	leader := *clusterStatus(t, m).LeaderSlot
	v.close(members[leader])
	members = slices.Delete(members, leader, leader+1)
	mkfile(t, members[0], "new")
	testenv.Await(t, "the name has expired", func() bool { return k.expired.Load() == 1 })
	v.close(m)
	var wg sync.WaitGroup
	for _, member := range members {
		wg.Go(func() { v.close(member) })
	}
	wg.Wait()
	v.check()
}

// These tests do not use the rules for moved directories.

func (*keptNames) InvalInode(format.Ino, int64, int64) bool  { return true }
func (*keptNames) ParentOf(format.Ino) format.Ino            { return 0 }
func (*keptNames) MoveName(format.Ino, coherence.Name) error { return nil }
func (*keptNames) LookUp(coherence.Name) error               { return nil }

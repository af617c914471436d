// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store_test

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

const jointVolume = 40000 // metadata blocks

// startJoint starts a store whose lists are filled, and returns a writer with one dirty block that
// the store does not allocate.
func startJoint(t *testing.T) (v *volume, s *store.Store, stop func(), w *block.Writer) {
	v = newVolume(t, jointVolume)
	s, stop = v.start(store.Options{})
	must(t, s.Update(t.Context(), put(s, 1)))
	must(t, s.Update(t.Context(), put(s, 1)))
	w = s.Cache().NewWriter()
	w.New(jointVolume-1, &block.Kind{Magic: format.MagicBloom}).Release()
	return v, s, stop, w
}

// afterPowerCut checks what is durable, and returns its items.
func (v *volume) afterPowerCut() map[uint64]bool {
	v.t.Helper()
	img := v.meta.Crash(rand.New(rand.NewPCG(1, 1)), 0)
	v.check(img)
	return v.stored(img)
}

func always() bool { return true }

// TestJointCommits: each takes two flushes, and the blocks that they free return to the volume.
func TestJointCommits(t *testing.T) {
	v, s, _, w := startJoint(t)
	const n = 100
	before := v.meta.Counters().Flushes
	for i := range uint64(n) {
		if !s.CommitJointly(w, always, put(s, 1+i)) || w.DirtyBlocks() != 0 {
			t.Fatalf("commit %d was not made", i)
		}
	}
	if got := v.meta.Counters().Flushes - before; got != 2*n {
		t.Errorf("%d flushes for %d commits", got, n)
	}
	if freed := s.Written().ServerMetaFreed; max(freed[0].TotalNr, freed[1].TotalNr) > 80 {
		t.Errorf("freed blocks: %+v", freed)
	}
	if got := len(v.afterPowerCut()); got != n {
		t.Errorf("%d items are durable", got)
	}
}

// TestJointCommitFails: no later commit has the change, unless all that it refers to is durable.
func TestJointCommitFails(t *testing.T) {
	for _, tc := range []struct {
		what  string
		fails func(op simdisk.FaultOp) bool
		ready bool
		dirty int // blocks that the caller still has to write
		kept  bool
	}{
		{"write", func(op simdisk.FaultOp) bool { return op.Write }, true, 1, false},
		{"flush", func(op simdisk.FaultOp) bool { return op.Flush }, true, 1, false},
		{"file data", func(simdisk.FaultOp) bool { return false }, false, 0, false},
		{"super block", func(op simdisk.FaultOp) bool { return op.Write && op.Off == block.SuperOff }, true, 0, true},
	} {
		t.Run(tc.what, func(t *testing.T) {
			v, s, _, w := startJoint(t)
			v.meta.SetFault(func(op simdisk.FaultOp) error {
				if !tc.fails(op) {
					return nil
				}
				v.meta.Drop()
				return simdisk.ErrInjected
			})
			if ok := s.CommitJointly(w, func() bool { return tc.ready }, put(s, 2)); ok || w.DirtyBlocks() != tc.dirty {
				t.Errorf("ok is %v, %d blocks are dirty", ok, w.DirtyBlocks())
			}
			v.meta.SetFault(nil)
			s.CommitJointly(w, func() bool { return false }, put(s, 3))
			must(t, s.Update(t.Context(), put(s, 4)))
			if got := v.afterPowerCut(); !got[1] || got[2] != tc.kept || got[3] || !got[4] {
				t.Errorf("items %v", got)
			}
		})
	}
}

// TestJointCommitKeepsOtherChanges: a rollback does not take what a failed commit has left to be
// written.
func TestJointCommitKeepsOtherChanges(t *testing.T) {
	v, s, _, w := startJoint(t)
	v.meta.SetFault(func(simdisk.FaultOp) error { return simdisk.ErrInjected })
	if s.Update(t.Context(), put(s, 2)) == nil {
		t.Error("no error")
	}
	v.meta.SetFault(nil)
	s.CommitJointly(w, func() bool { return false }, put(s, 3))
	must(t, s.Update(t.Context(), put(s, 4)))
	if got := v.afterPowerCut(); !got[2] || got[3] || !got[4] {
		t.Errorf("items %v", got)
	}
}

// TestJointCommitRunsAlone: readers do not see the change early, and other changes and the end of
// the store wait.
func TestJointCommitRunsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, s, stop, w := startJoint(t)
		for i, other := range []func(){func() { _ = s.Update(t.Context(), put(s, 9)) }, stop} {
			var done atomic.Bool
			s.CommitJointly(w, func() bool {
				go func() { other(); done.Store(true) }()
				synctest.Wait()
				if done.Load() || s.CommitJointly(w, always, put(s, 8)) {
					t.Errorf("call %d did not wait, or a second commit ran", i)
				}
				s.Lock()
				defer s.Unlock()
				if *s.Super() != *s.Written() {
					t.Error("a reader sees the change")
				}
				return true
			}, put(s, 2+uint64(i)))
			synctest.Wait()
			if !done.Load() {
				t.Errorf("call %d still waits", i)
			}
		}
		if got := v.afterPowerCut(); !got[2] || !got[3] || got[8] || !got[9] {
			t.Errorf("items %v", got)
		}
	})
}

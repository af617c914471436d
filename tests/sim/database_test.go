// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/volume"
)

// databaseStep is a step of a workload that mostly overwrites files and calls fdatasync.
func (w *workload) databaseStep() (sync bool, err error) {
	n := w.someFile()
	if n != nil && w.rng.IntN(4) == 0 {
		return w.step()
	}
	w.beginStep()
	switch {
	case n == nil:
		err = w.create()
	case len(n.Data) == 0 || w.rng.IntN(8) == 0:
		err = w.write()
	default:
		off, size := w.span(n)
		off %= len(n.Data)
		err = w.put(n, off, min(size, len(n.Data)-off), pick(w.rng, []uint32{0, volume.WriteDirect}))
	}
	if sync = err == nil && n != nil && w.rng.IntN(2) == 0; sync {
		commits := w.n.Engine.Metrics().Commits
		w.logf(", fdatasync")
		err = w.n.v().Fdatasync(root, n.Ino)
		w.acked()
		if w.n.Engine.Metrics().Commits == commits {
			w.flushed++
		}
	}
	return sync, w.endStep(err)
}

// withoutTimes returns the state without what fdatasync need not make durable.
func withoutTimes(s fsmodel.Snapshot) fsmodel.Snapshot {
	out := make(fsmodel.Snapshot, len(s))
	for ino, old := range s {
		st := *old
		if a := &st.Attr; st.IsFile() {
			var none format.Inode
			a.Mtime, a.Ctime = none.Mtime, none.Ctime
			a.DataVersion, a.Version, a.DataSeq, a.MetaSeq = 0, 0, 0, 0
		}
		out[ino] = &st
	}
	return out
}

// TestPowerCutAfterFdatasync is TestPowerCut for a workload whose syncs mostly need no commit.
func TestPowerCutAfterFdatasync(t *testing.T) {
	steps := stepsOf(t, 40, 99) // a longer workload would have to merge log trees
	tried := make(map[uint64]bool)
	for _, seed := range seeds(t, 1, 10) {
		for tried[seed] {
			seed++
		}
		var h *history
		for last := seed + 5; ; seed++ { // some seeds give no sync that follows only overwrites
			tried[seed] = true
			synctest.Test(t, func(t *testing.T) { h = perform(t, seed, steps, (*workload).databaseStep) })
			if h.trace.flushed > 0 || seed == last {
				break
			}
		}
		if h.trace.flushed == 0 {
			t.Errorf("seed %d: each fdatasync has committed", seed)
		}
		h.ignoresTimes = true
		for k, s := range h.states {
			h.states[k] = withoutTimes(s)
		}
		cuts := h.cutAll(t, 4, fmt.Sprintf("SEED=%d STEPS=%d", seed, steps), seed)
		t.Logf("campaign: power cut after fdatasync: seed %d, %d syncs without a commit, %d cuts",
			seed, h.trace.flushed, cuts)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"flag"
	"testing"

	"scoutfs/tests/rig/fsmodel"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

var stepsFlag = flag.Int("steps", 3000, "operations of random tests")

// TestAgainstModel runs random operations with remounts, and with so small an
// item cache that most reads go to the trees.
func TestAgainstModel(t *testing.T) {
	for name, opts := range map[string]mountOptions{"cached": {}, "uncached": {budget: 1 << 18}, "version1": {}} {
		t.Run(name, func(t *testing.T) {
			vers := uint64(2)
			if name == "version1" {
				vers = 1
			}
			w := newWorld(t, vers)
			m := w.mount(opts)
			f := &tester{t: t, rng: testenv.Rand(t), v: m.v(), c: &volume.Caller{}, v1: vers == 1}
			a, err := f.v.Getattr(f.c, rootIno)
			f.want(err, 0)
			f.m = fsmodel.Empty(a)
			steps := testenv.Bulk(*stepsFlag)
			for range steps {
				f.step()
				if f.rng.IntN(min(300, 1+steps/4)) == 0 {
					ok(t, f.v.Fsync(f.c, rootIno))
				}
				if f.rng.IntN(min(700, 1+steps/3)) == 0 {
					f.compareAll()
					f.forgetAll()
					m.close()
					w.check()
					m = w.mount(opts)
					f.v = m.v()
					f.compareAll()
					f.compareTagged(m)
				}
			}
			f.compareAll()
			m.close()
			w.check()
			ok(t, testvolume.FitsOriginal(w.meta, w.data))
		})
	}
}

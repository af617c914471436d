// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock_test

import (
	"testing"

	"scoutfs/format"
)

// TestModePredictor: a mount that changed items under a lock requests W when it reads there
// again, and R after it has only read.
func TestModePredictor(t *testing.T) {
	w := newWire()
	w.generous()
	defer w.cl.Close()
	r := group(7)
	tenure := func(dirty uint64) (asked format.LockMode) {
		lk := get(t, w, r, read)
		sent, _, _ := w.take()
		w.cl.Release(lk, read, 0)
		if dirty > 0 {
			w.cl.Release(get(t, w, r, write), write, dirty)
		}
		w.cl.HandleInvalidate(1, msg(r, lk.Mode(), null))
		for {
			if _, answers, _ := w.take(); len(answers) > 0 {
				return sent[0].NewMode
			}
		}
	}
	for i, step := range []struct {
		dirty uint64
		asked format.LockMode
	}{{0, read}, {5, read}, {6, write}, {0, write}, {0, read}, {0, read}} {
		if asked := tenure(step.dirty); asked != step.asked {
			t.Errorf("tenure %d: asked for %v, want %v", i, asked, step.asked)
		}
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"testing"

	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestReviewOfHistory(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const first, second = `{ to = "copy1", age = "4m" }`, `, { to = "copy2", age = "4m" }`
		removal := []string{`copy1 = "/store1"`, "", first + ", ", ""}
		expect := func(edit []string, want ...string) {
			t.Helper()
			want = append([]string{"single copy", "copy1 was renamed or removed"}, want...)
			if got := review(w.Node, edit...); !LinesMatch(got, want...) {
				t.Errorf("the findings are %q, want %q", got, want)
			}
		}
		w.EditPolicy(second, "")
		w.WriteText("deleted", "deleted")
		w.WriteText("changed", "first")
		w.Run(RunNow)
		w.Remove("deleted")
		w.WriteText("changed", "second")
		w.WriteText("in both", "in both")
		w.EditPolicy(first, first+second)
		w.Run(RunNow)
		w.Remove("in both")
		w.Run(DumpLater)
		expect(removal, "warning: only destination copy1 has 2 ")
		w.Run(Undelete("deleted"), RunNow)
		expect(removal, `has 1 *"changed"`)

		w.Store1.Set(simtest.Condition{Hung: true})
		expect(removal, "warning: destination copy1 may be the only one")
		w.EditPolicy(removal...)
		expect(nil)
		w.Store1.Set(simtest.Condition{})
		expect(nil, `has 1 *"changed"`)
	})
}

func TestReviewOfAbandonedHistory(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.SetCopies(`{ to = "copy1" }`)
		h, _ := w.RollBack(true)
		h.Run(TakingOver(true))
		h.EditPolicy(`{ to = "copy1" }`, `{ to = "copy2" }`)
		h.Run(RunNow)
		if got := review(h, `copy1 = "/store1"`, ""); !LinesMatch(got, "single copy", "removed", "copy1 has 4 ") {
			t.Errorf("the findings are %q", got)
		}
	})
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"testing"

	"scoutfs/archive/internal/simtest"
)

func TestReviewOfHistory(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const first, second = `{ to = "copy1", age = "4m" }`, `, { to = "copy2", age = "4m" }`
		removal := []string{`copy1 = "/store1"`, "", first + ", ", ""}
		expect := func(edit []string, want ...string) {
			t.Helper()
			want = append([]string{"single copy", "copy1 was renamed or removed"}, want...)
			if got := w.review(edit...); !linesMatch(got, want...) {
				t.Errorf("the findings are %q, want %q", got, want)
			}
		}
		w.EditPolicy(second, "")
		w.writeText("deleted", "deleted")
		w.writeText("changed", "first")
		w.run(runNow)
		w.Remove("deleted")
		w.writeText("changed", "second")
		w.writeText("in both", "in both")
		w.EditPolicy(first, first+second)
		w.run(runNow)
		w.Remove("in both")
		w.run(dumpLater)
		expect(removal, "warning: only destination copy1 has 2 ")
		w.run(undelete("deleted"), runNow)
		expect(removal, `has 1 *"changed"`)

		w.store1.Set(simtest.Condition{Hung: true})
		expect(removal, "warning: destination copy1 may be the only one")
		w.EditPolicy(removal...)
		expect(nil)
		w.store1.Set(simtest.Condition{})
		expect(nil, `has 1 *"changed"`)
	})
}

func TestReviewOfAbandonedHistory(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setCopies(`{ to = "copy1" }`)
		h, _ := w.rollBack(true)
		h.run(takingOver(true))
		h.EditPolicy(`{ to = "copy1" }`, `{ to = "copy2" }`)
		h.run(runNow)
		if got := h.review(`copy1 = "/store1"`, ""); !linesMatch(got, "single copy", "removed", "copy1 has 4 ") {
			t.Errorf("the findings are %q", got)
		}
	})
}

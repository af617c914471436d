// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/ledger"
	"scoutfs/archive/internal/simtest"
)

// failing returns a process in which the chosen calls fail while a flag is set.
func (h *host) failing(flag *atomic.Bool, isChosen func(simtest.Call) bool) *simtest.Process {
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if flag.Load() && isChosen(c) {
			return syscall.EACCES
		}
		return do()
	})
	return p
}

func TestAuditThatCannotList(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const unchecked = "archive_unchecked*copy1*permission denied"
		w.run(runNow)
		var fails atomic.Bool
		fails.Store(true)
		isListing := func(c simtest.Call) bool { return c.Store == store1 && c.Op == "store.List" }
		faults, err := new(survey).run(t.Context(), w.failing(&fails, isListing).Env)
		if err != nil || len(faults) != 2 || faults[1].Code != "archive_unchecked" {
			t.Errorf("without an agent: %v, %v", faults, err)
		}
		w.startAgentIn(w.failing(&fails, isListing))
		w.awaitFaults(time.Second, unchecked)
		fails.Store(false)
		w.awaitFaults(7 * time.Second)
		fails.Store(true)
		w.awaitFaults(80*time.Second, unchecked)
	})
}

func TestOutageBetweenProbes(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, name := range []string{"f", "g"} {
			w.Write(name, contents(name, 100))
			w.run(runNow, release(name))
		}
		var fails atomic.Bool
		w.startAgentIn(w.failing(&fails, func(c simtest.Call) bool {
			return c.Store == store1 && strings.Contains(c.Name, "objects/") && c.Op == "store.Open"
		}))
		time.Sleep(11 * time.Second)
		w.store1.Set(simtest.Condition{Down: true})
		w.Read("f")
		time.Sleep(time.Second)
		w.store1.Set(simtest.Condition{})
		time.Sleep(20 * time.Second)
		w.expectFaults()

		fails.Store(true) // a marker that can be read does not disprove this failure
		w.Read("g")
		time.Sleep(20 * time.Second)
		w.expectFaults("archive_destination_failing*copy1")
	})
}

func TestSourceThatWasNotListed(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := w.fillNAS(100, "a")
		w.run(importing(ImportOptions{}, nil), runNow)
		a, err := open(w.Process().Env)
		if err != nil {
			t.Fatal(err)
		}
		expect := func(byStatus, byReconcile bool) {
			t.Helper()
			list, err := a.Reconcile(t.Context(), ReconcileOptions{}, func(Difference) {})
			if err != nil {
				t.Fatal(err)
			}
			s, r := w.sources()[0], list[0]
			if s.CanSwitchOff != byStatus || s.IsUnchecked == byStatus ||
				r.CanSwitchOff != byReconcile || r.IsUnchecked == byReconcile {
				t.Errorf("the status is %+v, and the reconciliation %+v", s, r)
			}
		}
		nas.Set(simtest.Condition{Down: true})
		expect(false, false)
		w.expectFaults("archive_no_agent")
		nas.Set(simtest.Condition{})
		expect(true, true)

		all, err := ledger.OfSource(a.env, a.dir, "nas")
		if err == nil {
			all[0].Files = maxQuickEntries + 1
			err = all[0].SaveSummary()
		}
		if err != nil {
			t.Fatal(err)
		}
		expect(false, true)
	})
}

// interruptImport leaves an unfinished ledger, by an import that cannot list its source.
func (h *host) interruptImport(q ImportOptions) {
	h.t.Helper()
	var fails atomic.Bool
	fails.Store(true)
	p := h.failing(&fails, func(c simtest.Call) bool { return c.Store == oldNAS && c.Op == "store.List" })
	if _, err := runIn(p, importing(q, nil)); err == nil {
		h.t.Fatal("the import has not noticed that its listing failed")
	}
}

// An import that has never finished has no time. That must not pass for a comparison of just now.
func TestGivenUpImportDoesNotVouchForSource(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := w.fillNAS(100, "a")
		w.run(importing(ImportOptions{}, nil), runNow)
		w.interruptImport(ImportOptions{Tar: true})
		w.reconcile(ReconcileOptions{GiveUp: true, Kind: "incomplete"})
		w.expectVerdict(true, "settled /mnt/old")

		w.fillNAS(100, "new")
		nas.Set(simtest.Condition{Down: true})
		if s := w.sources()[0]; s.CanSwitchOff || !s.IsUnchecked || s.AsOf.IsZero() {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestGivenUpImportDoesNotCoverList(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "a", "b")
		w.run(importing(listOf("path\na\n"), nil), runNow)
		w.interruptImport(ImportOptions{})
		w.run(func(ctx context.Context, a *Archive) (Report, error) {
			list, err := a.Reconcile(ctx, ReconcileOptions{GiveUp: true, Kind: "incomplete"}, func(Difference) {})
			if len(list) != 1 || list[0].CanSwitchOff || list[0].Differences.Unlisted != 1 {
				t.Errorf("the reconciliation gives %+v", list)
			}
			return Report{}, err
		})
		w.expectVerdict(false, "settled /mnt/old", "unlisted b")
	})
}

func TestCopyWithinCountsFromTheChange(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "1m"`, `wait = "5m"`, `wait = "1s"`)
		w.Write("log", contents("log", 100))
		w.run(runNow)
		w.startAgent()
		for range 2 {
			time.Sleep(150 * time.Second)
			w.expectState(Releasable, "log")
			start, old := time.Now(), w.ls("log").Copies[0].Object
			for w.ls("log").Copies[0].Object == old && time.Since(start) < 5*time.Minute {
				w.Append("log", []byte("line\n"))
				time.Sleep(15 * time.Second)
			}
			if took := time.Since(start); took < time.Minute || took > 90*time.Second {
				t.Fatalf("the copy came %v after the first change", took)
			}
		}
	})
}

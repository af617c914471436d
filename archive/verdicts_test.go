// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/importer/ledger"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// failing returns a process in which the chosen calls fail while a flag is set.
func failing(h *Node, flag *atomic.Bool, isChosen func(simtest.Call) bool) *simtest.Process {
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
	Simulate(t, func(t *testing.T, w *World) {
		const unchecked = "archive_unchecked*copy1*permission denied"
		w.Run(RunNow)
		var fails atomic.Bool
		fails.Store(true)
		isListing := func(c simtest.Call) bool { return c.Store == Store1 && c.Op == "store.List" }
		faults, _, err := FaultsIn(t.Context(), failing(w.Node, &fails, isListing).Env)
		if err != nil || len(faults) != 2 || faults[1].Code != "archive_unchecked" {
			t.Errorf("without an agent: %v, %v", faults, err)
		}
		w.StartAgentIn(failing(w.Node, &fails, isListing))
		w.AwaitFaults(time.Second, unchecked)
		fails.Store(false)
		w.AwaitFaults(7 * time.Second)
		fails.Store(true)
		w.AwaitFaults(80*time.Second, unchecked)
	})
}

func TestOutageBetweenProbes(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"f", "g"} {
			w.Write(name, Contents(name, 100))
			w.Run(RunNow, Release(name))
		}
		var fails atomic.Bool
		w.StartAgentIn(failing(w.Node, &fails, func(c simtest.Call) bool {
			return c.Store == Store1 && strings.Contains(c.Name, "objects/") && c.Op == "store.Open"
		}))
		time.Sleep(11 * time.Second)
		w.Store1.Set(simtest.Condition{Down: true})
		w.Read("f")
		time.Sleep(time.Second)
		w.Store1.Set(simtest.Condition{})
		time.Sleep(20 * time.Second)
		w.ExpectFaults()

		fails.Store(true) // a marker that can be read does not disprove this failure
		w.Read("g")
		time.Sleep(20 * time.Second)
		w.ExpectFaults("archive_destination_failing*copy1")
	})
}

func TestSourceThatWasNotListed(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := w.FillNAS(100, "a")
		w.Run(Importing(ImportOptions{}, nil), RunNow)
		a, err := OpenIn(w.Process().Env)
		if err != nil {
			t.Fatal(err)
		}
		expect := func(byStatus, byReconcile bool) {
			t.Helper()
			list, err := a.Reconcile(t.Context(), ReconcileOptions{}, func(Difference) {})
			if err != nil {
				t.Fatal(err)
			}
			s, r := w.Sources()[0], list[0]
			if s.CanSwitchOff != byStatus || s.IsUnchecked == byStatus ||
				r.CanSwitchOff != byReconcile || r.IsUnchecked == byReconcile {
				t.Errorf("the status is %+v, and the reconciliation %+v", s, r)
			}
		}
		nas.Set(simtest.Condition{Down: true})
		expect(false, false)
		w.ExpectFaults("archive_no_agent")
		nas.Set(simtest.Condition{})
		expect(true, true)

		all, err := ledger.OfSource(a.Env, a.Dir, "nas")
		if err == nil {
			all[0].Files = MaxQuickEntries + 1
			err = all[0].SaveSummary()
		}
		if err != nil {
			t.Fatal(err)
		}
		expect(false, true)
	})
}

// interruptImport leaves an unfinished ledger, by an import that cannot list its source.
func interruptImport(h *Node, q ImportOptions) {
	h.T.Helper()
	var fails atomic.Bool
	fails.Store(true)
	p := failing(h, &fails, func(c simtest.Call) bool { return c.Store == OldNAS && c.Op == "store.List" })
	if _, err := RunIn(p, Importing(q, nil)); err == nil {
		h.T.Fatal("the import has not noticed that its listing failed")
	}
}

// An import that has never finished has no time. That must not pass for a comparison of just now.
func TestGivenUpImportDoesNotVouchForSource(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := w.FillNAS(100, "a")
		w.Run(Importing(ImportOptions{}, nil), RunNow)
		interruptImport(w.Node, ImportOptions{Tar: true})
		w.Reconcile(ReconcileOptions{GiveUp: true, Kind: "incomplete"})
		w.ExpectVerdict(true, "settled /mnt/old")

		w.FillNAS(100, "new")
		nas.Set(simtest.Condition{Down: true})
		if s := w.Sources()[0]; s.CanSwitchOff || !s.IsUnchecked || s.AsOf.IsZero() {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestGivenUpImportDoesNotCoverList(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "a", "b")
		w.Run(Importing(ListOf("path\na\n"), nil), RunNow)
		interruptImport(w.Node, ImportOptions{})
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			list, err := a.Reconcile(ctx, ReconcileOptions{GiveUp: true, Kind: "incomplete"}, func(Difference) {})
			if len(list) != 1 || list[0].CanSwitchOff || list[0].Differences.Unlisted != 1 {
				t.Errorf("the reconciliation gives %+v", list)
			}
			return Report{}, err
		})
		w.ExpectVerdict(false, "settled /mnt/old", "unlisted b")
	})
}

func TestCopyWithinCountsFromTheChange(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "1m"`, `wait = "5m"`, `wait = "1s"`)
		w.Write("log", Contents("log", 100))
		w.Run(RunNow)
		w.StartAgent()
		for range 2 {
			time.Sleep(150 * time.Second)
			w.ExpectState(Releasable, "log")
			start, old := time.Now(), w.Ls("log").Copies[0].Object
			for w.Ls("log").Copies[0].Object == old && time.Since(start) < 5*time.Minute {
				w.Append("log", []byte("line\n"))
				time.Sleep(15 * time.Second)
			}
			if took := time.Since(start); took < time.Minute || took > 90*time.Second {
				t.Fatalf("the copy came %v after the first change", took)
			}
		}
	})
}

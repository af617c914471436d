// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// importStep imports a source twice, with changes on both sides in between, and switches it off
// when the status says so.
func (r *simRun) importStep() {
	nas, want := r.world.Site.Store(OldNAS), make(map[string][]byte)
	put := func(name string, size int) {
		want["old/"+name] = Contents(fmt.Sprint(name, size), size)
		nas.SetBytes(name, want["old/"+name])
	}
	run := func(m *simMachine) bool {
		return r.untilDone(m, "import", func(ctx context.Context, a *Archive) (Report, error) {
			report, err := Importing(ImportOptions{}, nil)(ctx, a)
			if errors.Is(err, syscall.EBUSY) { // a crashed import counts as running
				time.Sleep(SimLease)
				return Importing(ImportOptions{}, nil)(ctx, a)
			}
			return report, err
		})
	}
	for i, name := range []string{"changed", "d/edited", "d/kept", "d/e/large"} {
		put(name, 100+i*7000)
	}
	if !run(r.a) {
		return
	}
	edited := slices.Concat([]byte("edit"), want["old/d/edited"][4:])
	w := r.writers[1]
	w.alone(func() {
		w.perform(func(u simtest.User, _ bool) { u.WriteAt("old/d/edited", edited[:4], 0) }, func() {})
	})
	for _, name := range []string{"changed", "d/edited", "d/new"} {
		put(name, 5000)
	}
	want["old/d/edited"] = edited
	if !run(r.b) {
		return
	}
	r.together(2)
	keep := ReconcileOptions{Keep: true, Paths: []string{Mounted("old/d/edited")}}
	isFree := r.untilDone(r.a, "backup", func(ctx context.Context, a *Archive) (Report, error) {
		err := FailureOf(RunNow(ctx, a))
		if list, _ := a.Sources(); err == nil && len(list) == 1 && list[0].Differences.Settled == 0 {
			if list[0].CanSwitchOff {
				return Report{}, errors.New("the source is free, although only it has its last change of d/edited")
			}
			if _, err = a.Reconcile(ctx, keep, func(Difference) {}); errors.Is(err, syscall.EBUSY) {
				time.Sleep(SimLease)
				_, err = a.Reconcile(ctx, keep, func(Difference) {})
			}
		}
		if list, _ := a.Sources(); err == nil && (len(list) != 1 || !list[0].CanSwitchOff) {
			err = fmt.Errorf("the status after a backup is %+v", list)
		}
		return Report{}, err
	})
	if isFree {
		nas.Set(simtest.Condition{Down: true})
		r.locked(func() { r.imported = want })
	}
}

// checkImported checks a volume whose files were staged.
func (s *simSnapshot) checkImported(h *Node) {
	for name, want := range s.imported {
		if !h.Exists(name) || h.Stat(name).Offline > 0 || !bytes.Equal(h.Read(name), want) {
			s.problem("on %s, the imported file %s is missing, offline or wrong", h.Name, name)
		}
	}
}

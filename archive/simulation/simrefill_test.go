// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"context"
	"syscall"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testvolume"
)

// refillStep replaces the first destination with an empty one, and changes the policy. As soon as
// a backup succeeds or health is silent, that destination alone must restore the volume.
func (r *simRun) refillStep() {
	// Otherwise the lost destination may have the only copy of a file.
	if !r.untilDone(r.b, "backup", RunNow) {
		return
	}
	r.editPolicy("high = 85", "high = 86")
	for _, key := range r.world.Store1.Keys("") {
		r.world.Store1.Remove(key)
	}
	prepare := func(ctx context.Context, a *Archive) (Report, error) {
		_, err := Initialize(ctx, a.Env, nil, false)
		return Report{}, err
	}
	markLost := func(ctx context.Context, a *Archive) (Report, error) {
		before := r.countFired()
		_, err := Task("verify")(ctx, a) // it counts the lost copies as failures
		if r.countFired() > before {
			err = syscall.EAGAIN
		}
		return Report{}, err
	}
	if !r.untilDone(r.a, "init", prepare) || !r.untilDone(r.a, "verify", markLost) {
		return
	}
	if faults, err := r.a.host().TryFaults(); err == nil && len(faults) == 0 {
		r.checkRefilled("health is silent")
	}
	if r.untilDone(r.b, "backup", RunNow) {
		r.checkRefilled("a backup has succeeded")
	}
}

// untilDone repeats a command until it succeeds.
func (r *simRun) untilDone(m *simMachine, role string, c Command) bool {
	var err error
	for range len(r.faults) + 3 {
		r.try(role, m, c, func(result error) { err = result })(func() {})
		if err == nil {
			return true
		}
		time.Sleep(2 * time.Second)
	}
	r.problem("%s keeps failing: %v", role, err)
	return false
}

func (r *simRun) checkRefilled(when string) {
	s := r.snapshot()
	h := s.mount("refilled", testvolume.New(r.t, testvolume.Options{}))
	defer h.Vol.Close()
	if _, err := h.TryRestore(false, Store1); err != nil {
		s.problem("%s, but the restore fails: %v", when, err)
		return
	}
	if h.PolicyInForce().Release.High != 86 {
		s.problem("%s, but a restore has an older policy", when)
	}
	if mode := h.Stat("w0").Mode & 0o777; mode == 0o700 {
		s.problem("%s, but a restore has no record of a directory", when)
	}
	s.checkRestored("a refill", h)
}

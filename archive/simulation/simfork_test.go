// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"time"

	"scoutfs/archive/env"
	. "scoutfs/tests/rig/archiverig"
)

// simRansomOwner owns all that a lost future of the volume has written.
const simRansomOwner = 666

// insist repeats a command of the first host for as long as faults make it fail.
func (r *simRun) insist(role string, c Command) (err error) {
	for range 2*len(r.faults) + 1 {
		if r.together(0, r.try(role, r.a, c, func(e error) { err = e })); err == nil {
			break
		}
		time.Sleep(SimLease) // a host that has crashed may have had the flag
	}
	return err
}

// cloneStep lets a copy of the devices and a trial of a restore fall behind. Whatever they then do
// must not change a destination.
func (r *simRun) cloneStep() {
	boot, trial := r.snapshot().boot, r.world.EmptyVolume("trial")
	defer trial.Vol.Close()
	_, trialErr := trial.RestoreWithKeys(r.keys, false, Store1, r.second)
	w := r.writers[1]
	w.alone(func() { w.create(1000) })
	r.together(1, r.backup(r.b))
	if r.insist("backup", RunNow) != nil || r.insist("dump", Task("dump")) != nil {
		return
	}
	clone := NewNode(r.t, r.world.Site, "clone", boot())
	defer clone.Vol.Close()
	clone.KeepDeletedFor("0")
	clone.WriteText("test", "of the clone")
	for _, c := range []Command{RunNow, Task("repack"), TakingOver(false)} {
		if FailureOf(RunIn(r.process("stale", nil, clone), c)) == nil {
			r.problem("a clone that has missed a dump runs a command without a failure")
		}
	}
	if trialErr == nil && FailureOf(RunIn(r.process("stale", nil, trial), TakingOver(false))) == nil {
		r.problem("an old trial of a restore takes the destinations over")
	}
}

// rollbackStep lets ransomware loose on a copy of the devices, which is then thrown away. To the
// archive, that is a rollback of the volume. Its agents run meanwhile, as they do beside a clone.
func (r *simRun) rollbackStep() {
	r.together(0, r.backup(r.a))
	time.Sleep(30 * time.Second) // if an agent writes after the snapshot, the copy is a mere clone
	s := r.snapshot()
	future := NewNode(r.t, r.world.Site, "future", s.boot())
	for _, f := range s.files {
		if len(f.names) > 0 && future.Exists(f.names[0]) {
			future.Chown(f.names[0], simRansomOwner, 0)
			future.Truncate(f.names[0], 0)
			future.Append(f.names[0], []byte("encrypted"))
		}
	}
	for range 50 { // its dump must be ahead of the next ones of the volume
		future.As(simRansomOwner, 0).Write("ransom", []byte("pay"))
		future.Sync()
	}
	err := env.First(FailureOf(RunIn(r.process("future", nil, future), RunNow)),
		FailureOf(RunIn(r.process("future", nil, future), Task("dump"))))
	future.Vol.Close()
	if err != nil && !r.hasFired() {
		r.problem("the copy of the devices cannot use the archive: %v", err)
	}
	r.together(2, r.try("backup", r.b, RunNow, func(next error) {
		if err == nil && (next == nil || !r.hasFired() && !r.b.host().HasFault("archive_diverged")) {
			r.problem("the volume goes on after a rollback: %v", next)
		}
	}))
	if err := r.insist("abandon", TakingOver(true)); err != nil {
		r.problem("the volume cannot take its destinations back: %v", err)
	}
	r.together(1, r.backup(r.a), r.must("undelete", r.b, Undelete("ransom")))
}

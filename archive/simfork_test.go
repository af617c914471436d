// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"time"

	"scoutfs/archive/internal/env"
)

// simRansomOwner owns all that a lost future of the volume has written.
const simRansomOwner = 666

// insist repeats a command of the first host for as long as faults make it fail.
func (r *simRun) insist(role string, c command) (err error) {
	for range 2*len(r.faults) + 1 {
		if r.together(0, r.try(role, r.a, c, func(e error) { err = e })); err == nil {
			break
		}
		time.Sleep(simLease) // a host that has crashed may have had the flag
	}
	return err
}

// cloneStep lets a copy of the devices and a trial of a restore fall behind. Whatever they then do
// must not change a destination.
func (r *simRun) cloneStep() {
	boot, trial := r.snapshot().boot, r.world.emptyVolume("trial")
	defer trial.vol.Close()
	_, trialErr := trial.restoreWithKeys(r.keys, false, store1, r.second)
	w := r.writers[1]
	w.alone(func() { w.create(1000) })
	r.together(1, r.backup(r.b))
	if r.insist("backup", runNow) != nil || r.insist("dump", task("dump")) != nil {
		return
	}
	clone := newHost(r.t, r.world.site, "clone", boot())
	defer clone.vol.Close()
	clone.keepDeletedFor("0")
	clone.writeText("test", "of the clone")
	for _, c := range []command{runNow, task("repack"), takingOver(false)} {
		if failureOf(runIn(r.process("stale", nil, clone), c)) == nil {
			r.problem("a clone that has missed a dump runs a command without a failure")
		}
	}
	if trialErr == nil && failureOf(runIn(r.process("stale", nil, trial), takingOver(false))) == nil {
		r.problem("an old trial of a restore takes the destinations over")
	}
}

// rollbackStep lets ransomware loose on a copy of the devices, which is then thrown away. To the
// archive, that is a rollback of the volume. Its agents run meanwhile, as they do beside a clone.
func (r *simRun) rollbackStep() {
	r.together(0, r.backup(r.a))
	time.Sleep(30 * time.Second) // if an agent writes after the snapshot, the copy is a mere clone
	s := r.snapshot()
	future := newHost(r.t, r.world.site, "future", s.boot())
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
	err := env.First(failureOf(runIn(r.process("future", nil, future), runNow)),
		failureOf(runIn(r.process("future", nil, future), task("dump"))))
	future.vol.Close()
	if err != nil && !r.hasFired() {
		r.problem("the copy of the devices cannot use the archive: %v", err)
	}
	r.together(2, r.try("backup", r.b, runNow, func(next error) {
		if err == nil && (next == nil || !r.hasFired() && !r.b.host().hasFault("archive_diverged")) {
			r.problem("the volume goes on after a rollback: %v", next)
		}
	}))
	if err := r.insist("abandon", takingOver(true)); err != nil {
		r.problem("the volume cannot take its destinations back: %v", err)
	}
	r.together(1, r.backup(r.a), r.must("undelete", r.b, undelete("ransom")))
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

type simStep struct {
	name string
	run  func(*simRun)
}

// simSteps is what the administrator does. The agents run all the time.
var simSteps []simStep

func init() { // the steps refer to the list
	simSteps = []simStep{
		{"copy", (*simRun).copyStep},
		{"backup", func(r *simRun) { r.together(3, r.backup(r.a)) }},
		{"release", func(r *simRun) {
			r.together(2, r.try("release", r.b, Release("."), nil), r.must("dump", r.a, Task("dump")))
		}},
		{"recall", (*simRun).recallStep},
		{"import", (*simRun).importStep},
		{"undelete", (*simRun).undeleteStep},
		{"rewind", (*simRun).rewindStep},
		{"clone", (*simRun).cloneStep},
		{"rollback", (*simRun).rollbackStep},
		{"expire", (*simRun).expireStep},
		{"busy", (*simRun).busyStep},
		{"rot", (*simRun).rotStep},
		{"repack", (*simRun).repackStep},
		{"lose", (*simRun).loseStep},
		{"tier", (*simRun).tierStep},
		{"settle", (*simRun).settleStep},
		{"refill", (*simRun).refillStep},
		{"take-over", (*simRun).takeOverStep},
	}
}

func simStepOf(name string) int {
	return slices.IndexFunc(simSteps, func(s simStep) bool { return s.name == name })
}

// eachWriter returns a job for each writer.
func (r *simRun) eachWriter(fn func(w *simWriter)) (jobs []simJob) {
	for _, w := range r.writers {
		jobs = append(jobs, func(func()) { fn(w) })
	}
	return jobs
}

// copyStep has the agents copy the first files. One is so large that a recall needs a temporary
// file.
func (r *simRun) copyStep() {
	r.together(0, r.eachWriter(func(w *simWriter) {
		w.alone(func() {
			for range 3 {
				w.create(1 + w.rng.IntN(30_000))
			}
			if w == r.writers[0] {
				w.write(w.create(5000), 4<<20, 5000)
			}
		})
	})...)
	for _, m := range []*simMachine{r.a, r.b} { // so that the index shows the files soon
		_ = m.host().Try(simtest.User.Sync)
	}
	time.Sleep(5 * time.Second)
	r.together(2)
}

// pick returns a file of the writer whose present contents are acknowledged, or nil.
func (w *simWriter) pick() (found *simFile) {
	w.locked(func() {
		for _, f := range w.own {
			if f.acked == len(f.versions)-1 && len(f.names) == 1 && len(f.data) > 100 && !f.sharesName && !f.isRotten {
				found = f
			}
		}
	})
	return found
}

// recallStep recalls for readers and for a request. The first destination has lost some bytes.
func (r *simRun) recallStep() {
	for _, w := range r.writers {
		w.alone(func() {
			if f := w.pick(); f != nil && slices.Max(f.data[:32]) > 0 {
				r.world.Store1.Rot(f.data[:32])
			}
		})
	}
	readers := r.eachWriter(func(w *simWriter) {
		w.each(func(f *simFile) { // an application that stops in the second piece leaves a file partly online
			_ = w.machine.host().Try(func(u simtest.User) { u.ReadAt(f.names[0], 0, r.world.Site.PieceSize+1) })
		})
		if w == r.writers[2] {
			time.Sleep(6 * time.Second)
		}
		w.each(w.read)
	})
	r.together(2, append(readers[1:], r.try("stage", r.b, Stage("w0"), nil))...)
	w := r.writers[0]
	w.each(func(f *simFile) {
		if len(f.data) > 1<<20 { // it would slow down all later checks
			w.truncate(f, 200_000)
		}
	})
}

// deleteOne deletes a file that an undelete can bring back, and returns its name, or "".
func (r *simRun) deleteOne(w *simWriter) (name string) {
	w.alone(func() {
		if f := w.pick(); f != nil {
			name = f.names[0]
			w.remove(f)
			r.locked(func() { f.isRevived = true })
		}
	})
	return name
}

// lose returns a job in which a writer deletes a file, and the administrator undeletes it.
func (r *simRun) lose(w *simWriter, m *simMachine) simJob {
	return func(leave func()) {
		if name := r.deleteOne(w); name != "" {
			r.try("undelete", m, Undelete(name), nil)(leave)
		}
	}
}

// undeleteStep undeletes and verifies. The first destination has lost an object.
func (r *simRun) undeleteStep() {
	if keys := r.world.Store1.Keys(destination.ObjectsPrefix); len(keys) > 0 {
		r.world.Store1.Remove(keys[len(keys)/2])
	}
	jobs := []simJob{inTurn(r.try("verify", r.a, Task("verify"), nil), r.backup(r.b))}
	// The file is chosen first, since few files are still as the backup has found them.
	for _, i := range []int{1, 2, 0} {
		if name := r.deleteOne(r.writers[i]); name != "" {
			jobs = append(jobs, r.try("undelete", r.b, Undelete(name), nil))
			break
		}
	}
	r.together(2, jobs...)
}

// expireStep lets repacks delete all that they may, beside an undelete. The agents release all
// files.
func (r *simRun) expireStep() {
	r.locked(func() { r.keepsDeleted = false })
	r.editPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`, "high = 85", "high = 0.0", "low = 80", "low = 0.0")
	r.together(4, r.lose(r.writers[2], r.a), r.try("repack", r.b, Task("repack"), nil), r.backup(r.a),
		r.rewind("late", r.a))
	time.Sleep(5 * time.Second)
	r.together(1, r.must("repack", r.a, Task("repack")))
	r.editPolicy("high = 0.0", "high = 85", "low = 0.0", "low = 80")
}

// rotStep lets online data rot, and then has copies made again: the first destination loses its
// own.
func (r *simRun) rotStep() {
	r.together(0, r.backup(r.b))
	for _, w := range r.writers[:2] {
		w.alone(func() {
			if f := w.pick(); f != nil && slices.Max(f.data[:32]) > 0 {
				w.read(f)
				r.locked(func() { f.isRotten = true })
				_ = w.machine.host().Try(func(u simtest.User) { u.Rot(f.names[0], 0) }) // it may be offline again
				r.world.Store1.Rot(f.data[:32])
			}
		})
	}
	r.together(2, inTurn(
		r.try("verify", r.b, Task("verify"), nil), r.try("repack", r.a, Task("repack"), nil), r.backup(r.a),
		r.try("scrub", r.b, Task("scrub"), nil)))
}

// repackStep deletes the objects that the last repack has emptied.
func (r *simRun) repackStep() {
	for _, w := range r.writers {
		w.each(func(f *simFile) {
			for f.isRotten && len(f.names) > 0 {
				w.remove(f)
			}
		})
	}
	r.together(2, r.backup(r.b), inTurn(r.must("repack", r.a, Task("repack")), r.try("drill", r.b, Task("drill"), nil)))
}

// loseStep takes all objects from the first destination. A dump must notice that, without a
// verification.
func (r *simRun) loseStep() {
	lost := make(map[string]bool)
	for _, key := range r.world.Store1.Keys(destination.ObjectsPrefix) {
		r.world.Store1.Remove(key)
		lost[destination.ObjectID(PlainKey(key))] = true
	}
	r.together(2, inTurn(r.try("dump", r.a, Task("dump"), nil), r.backup(r.b)))
	r.eachCopy(func(f *inode.File, c *container.Copy) {
		if lost[c.Object] && !c.Damaged && c.Version == f.Version && !r.hasFired() {
			r.problem("%s relies on the lost object %s", f.Path(), c.Object)
		}
	})
}

const simKept, simExpired = `{ to = "copy1", age`, `{ to = "copy1", keep = "0", age`

// tierStep gives up the copies in the first destination, and then asks for them again.
func (r *simRun) tierStep() {
	r.together(0, inTurn(r.backup(r.a), r.try("release", r.b, Release("w1"), nil)))
	r.editPolicy(simKept, simExpired)
	r.together(2, r.must("repack", r.a, Task("repack")), r.try("stage", r.b, Stage("w2"), nil))
	r.together(0, inTurn(r.backup(r.a), r.must("repack", r.a, Task("repack"))))
	r.eachCopy(func(f *inode.File, c *container.Copy) {
		if c.Destination == "copy1" && !r.hasFired() {
			r.problem("%s keeps an expired copy", f.Path())
		}
	})
	r.editPolicy(simExpired, simKept)
	r.locked(func() { r.owesCopies = true })
	r.together(0, r.backup(r.a))
}

// eachCopy calls fn for the copies that files record, unless the host crashes.
func (r *simRun) eachCopy(fn func(*inode.File, *container.Copy)) {
	_, _ = r.a.host().Attempt(func(ctx context.Context, a *Archive) (report Report, _ error) {
		return report, a.Inodes.Walk(ctx, []string{Mounted(".")}, inode.Brief, (*env.Report)(&report),
			func(_ string, f *inode.File) error {
				for i := range f.Copies {
					fn(f, &f.Copies[i])
				}
				return nil
			})
	})
}

// settleStep puts the clocks right. The agents must then give each file its copies without help.
func (r *simRun) settleStep() {
	r.commands.Wait()
	for _, m := range []*simMachine{r.a, r.b} {
		mount := m.host().Mount
		mount.JumpClock(time.Since(mount.Now()))
	}
	r.together(1)
	for start, pause := time.Now(), 3*time.Second; ; pause += pause / 4 {
		time.Sleep(pause)
		var behind *FileStatus
		_, err := r.a.host().Attempt(func(ctx context.Context, a *Archive) (Report, error) {
			return a.List(ctx, []string{Mounted(".")}, func(f *FileStatus) error {
				if f.State == Pending.String() || f.State == Damaged.String() {
					behind = f
				}
				return nil
			})
		})
		if err == nil && behind == nil {
			break
		}
		if time.Since(start) > simPatience {
			r.problem("the agents leave a file behind: %+v, %v", behind, err)
			return
		}
	}
	r.together(0, r.backup(r.b))
}

// takeOverStep restores the volume while it still runs. The old volume must then do no harm.
func (r *simRun) takeOverStep() {
	expected, heir := r.snapshot(), r.world.EmptyVolume("heir")
	defer func() { heir.Vol.Close() }()
	var report Report
	var err error
	for before, tries := -1, 0; before < r.countFired() && (before < 0 || FailureOf(report, err) != nil); {
		before = r.countFired()
		p := r.process("restore", nil, heir)
		report, err = RestoreIn(p.Ctx, p.Env, []string{Store1, r.second}, time.Time{}, true)
		p.Kill()
		r.locked(func() { r.notef("restore: %v", FailureOf(report, err)) })
		// The old agents still run.
		if errors.Is(err, ownership.ErrDiverged) || strings.Contains(fmt.Sprint(err), "archive has changed") {
			if tries++; tries == 5 { // they have written between the last audit and a claim
				if r.hasFired() {
					err = FailureOf(heir.Attempt(TakingOver(true)))
				}
				break
			}
			heir.Vol.Close()
			heir = r.world.EmptyVolume("heir")
			before = -1
		}
	}
	if errors.Is(err, syscall.ENOTEMPTY) && r.hasFired() { // right only if the blow came after the take-over
		p := heir.Process()
		_, err = Initialize(p.Ctx, p.Env, nil, false)
		p.Kill()
	}
	if err == nil && report.Failed > 0 { // a dump can have a file that was deleted before it got a copy
		p := heir.Process()
		_, err = Initialize(p.Ctx, p.Env, nil, true)
		p.Kill()
	}
	if err != nil {
		r.problem("the take-over fails: %v", err)
		return
	}
	r.locked(func() { r.isDisowned = true })
	for _, w := range r.writers[1:] {
		w.each(w.remove)
	}
	r.together(1, inTurn(r.try("backup", r.a, RunNow, nil), r.try("repack", r.a, Task("repack"), nil)))
	expected.checkRestored("the take-over", heir)
}

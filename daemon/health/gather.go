// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// Gather asks the mount that has the path, or all mounts if it is "". It waits for their
// archives until limit has passed.
func Gather(runDir, path string, limit time.Duration) (facts []Facts, err error) {
	if err := rundir.Dir(runDir).Check(); err != nil {
		return nil, err
	}
	all := rundir.Dir(runDir).Records()
	asked := slices.DeleteFunc(slices.Clone(all), func(r *rundir.Record) bool { return !r.Lives() })
	dead := unservedMounts(all)
	var abs string
	if path != "" {
		if abs, err = resolveOutside(path, dead, all); err != nil {
			return nil, err
		}
		dead = slices.DeleteFunc(dead, func(m procfs.Mount) bool { return !rundir.IsBelow(abs, []string{m.Point}) })
		r := rundir.Longest(asked, abs)
		asked = nil
		if r != nil {
			asked, facts = []*rundir.Record{r}, DeadOfVolume(all, r.ID)
		}
	}
	var wg sync.WaitGroup
	deadline := time.Now().Add(limit)
	found := make([]Facts, len(asked)+len(dead))
	for i, r := range asked {
		wg.Go(func() {
			f := &found[i]
			*f = AskDaemon(runDir, r)
			if f.Vitals == nil {
				return
			}
			answer := askArchive(runDir, r, f, deadline)
			if path != "" {
				addLeadersView(runDir, &f.Vitals.Cluster)
			}
			addWait(r, f)
			answer().AddTo(f)
		})
	}
	for i, m := range dead {
		wg.Go(func() {
			if hasNoDaemon(all, m) &&
				!slices.ContainsFunc(facts, func(f Facts) bool { return f.Dir == m.Point }) {
				found[len(asked)+i] = Facts{Dir: m.Point, Dead: true}
			}
		})
	}
	wg.Wait()
	facts = append(slices.DeleteFunc(found, func(f Facts) bool { return f.Dir == "" }), facts...)
	for i, f := range facts {
		facts[i].Restarting = f.Dead && isRestarting(all, f.Dir)
	}
	facts = readPlan("", runDir).complete(facts, abs)
	switch {
	case len(facts) > 0:
		return facts, nil
	case path == "":
		return nil, ErrNoMount
	}
	return nil, fmt.Errorf("'%s' is not in a mounted ScoutFS file system%s", path, rundir.MountsHere(all))
}

// ErrNoMount is the error of [Gather] for a host without mounts.
var ErrNoMount = errors.New("no volume is mounted on this host")

// resolveOutside makes a path absolute. It follows symbolic links only if the text of the path
// does not lead into a mount, which may hang.
func resolveOutside(path string, dead []procfs.Mount, all []*rundir.Record) (string, error) {
	abs, err := rundir.Absolute(path)
	if err != nil || rundir.Longest(all, abs) != nil ||
		slices.ContainsFunc(dead, func(m procfs.Mount) bool { return rundir.IsBelow(abs, []string{m.Point}) }) {
		return abs, err
	}
	return rundir.RealDir(abs)
}

// unservedMounts returns the mounts of volumes that no live daemon of the records serves. A daemon
// that was fenced removes its record, but leaves its mount.
func unservedMounts(all []*rundir.Record) []procfs.Mount {
	return slices.DeleteFunc(rundir.MountTable(procfs.Current), func(m procfs.Mount) bool {
		return !rundir.IsVolumeType(m.Type) || slices.ContainsFunc(all, func(r *rundir.Record) bool {
			return r.Dev == m.Dev && r.Lives()
		})
	})
}

// hasNoDaemon reports whether one of the unserved mounts is dead: its daemon may live, with another
// run directory. The mount of a killed daemon does not answer at all until the kernel has closed
// that daemon's files, so silence counts if a record names the mount.
func hasNoDaemon(all []*rundir.Record, m procfs.Mount) bool {
	ours := procfs.Current.Namespace("pid") // a daemon of another namespace may live unseen
	ended := func(r *rundir.Record) bool { return r.Dir == m.Point && r.Dev == m.Dev && r.PIDNS == ours }
	if slices.ContainsFunc(all, ended) {
		return !mountpoint.Answers(m.Point)
	}
	return mountpoint.IsDead(m.Point)
}

// DeadOfVolume returns the mounts that killed daemons have left of the volume of the status tree
// id. It accesses no mount.
func DeadOfVolume(all []*rundir.Record, id string) (dead []Facts) {
	if slices.ContainsFunc(all, func(r *rundir.Record) bool { return r.ID == id && r.Snapshot }) {
		return nil
	}
	volume, _, _ := strings.Cut(id, ".r.")
	for _, m := range unservedMounts(all) {
		if slices.ContainsFunc(all, func(r *rundir.Record) bool {
			return r.Dir == m.Point && r.Dev == m.Dev && strings.HasPrefix(r.ID, volume) && !r.Snapshot
		}) {
			dead = append(dead, Facts{Dir: m.Point, Dead: true})
		}
	}
	return dead
}

// AskDaemon reads the vitals of a live daemon.
func AskDaemon(runDir string, r *rundir.Record) Facts {
	f := Facts{Dir: r.Dir, Meta: r.Meta, Data: r.Data}
	var err error
	f.Vitals, err = rundir.ReadStatus[mount.Vitals](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID),
		mount.VitalsFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(r.CheckRelease(), err)
	}
	switch {
	case err == nil:
		f.SyncProblem = askSyncProblem(runDir, r)
		f.LostJobs = askLostJobs(r)
		return f
	case errors.Is(err, syscall.ETIMEDOUT):
		err = fmt.Errorf("no answer within %v", rundir.StatusWait)
	case mountpoint.IsDead(r.Dir): // a killed daemon stays a process until its last thread has ended
		return Facts{Dir: r.Dir, Dead: true}
	}
	f = Facts{Dir: r.Dir,
		Silent: fmt.Errorf("the daemon (process %d) does not report its state (%w)", r.PID, err)}
	pid := r.LocalPID()
	if state, err := procfs.Process(pid).State(); err == nil && state.Stopped {
		f.StoppedPID = pid
	}
	return f
}

// leaderWait limits the wait for the other mounts of this host, which may hang.
const leaderWait = 2 * time.Second

// addLeadersView adds what only the leader's mount knows, if that is on this host.
func addLeadersView(runDir string, s *mountstate.Cluster) {
	done, view := make(chan struct{}), *s
	go func() {
		rundir.Dir(runDir).AskLeader(&view)
		close(done)
	}()
	select {
	case <-done:
		*s = view
	case <-time.After(leaderWait):
	}
}

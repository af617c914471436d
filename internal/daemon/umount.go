// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/fuseconn"
	"scoutfs/fusefs"
	"scoutfs/internal/procfs"
	"scoutfs/internal/rundir"
	"scoutfs/internal/systemd"
)

// forceWait is how long a forced unmount waits for the daemon to end by itself.
const forceWait = 10 * time.Second

// sayAfter is how long a command waits before it prints what it waits for.
const sayAfter = 5 * time.Second

// unmount unmounts the volume that is mounted on dir.
func unmount(runDir, dir string, force, lazy bool) error {
	switch typ := fuseconn.MountType(dir); {
	case rundir.IsVolumeType(typ):
		return fuseconn.Unmount(dir, force, lazy)
	case typ == "":
		return fmt.Errorf("nothing is mounted on %s%s", dir, rundir.Dir(runDir).LivingMounts(func(r *rundir.Record) bool { return r.Dir == dir }))
	default:
		return fmt.Errorf("%s is a mount of type %s, not a volume; umount is for that", dir, typ)
	}
}

// Unmount unmounts the volume on dir, and unless lazy is set waits until its daemon has exited.
func Unmount(runDir, dir string, lazy bool, say io.Writer) error {
	r, proc, err := rundir.Dir(runDir).Find(dir)
	if err != nil && !errors.Is(err, syscall.ENOENT) {
		return err
	}
	if proc != nil {
		defer proc.Close()
	}
	if r == nil && !lazy {
		if r, proc := findBound(runDir, dir); r != nil {
			defer proc.Close()
			return umountBound(runDir, dir, r, proc, say)
		}
	}
	dev := fuseconn.MountDev(dir)
	stopping := r != nil && !lazy && systemd.HostStops()
	if err := checkNoDevices(runDir, r); err != nil && !lazy && !stopping {
		return err
	}
	if r != nil && r.Waiting() && rundir.IsDeadVolume(dir) { // the daemon was about to replace this mount
		if err = unmount(runDir, dir, false, lazy); err == nil {
			_ = proc.Signal(unix.SIGTERM) // it may have failed meanwhile
		}
	} else if r != nil && (r.Waiting() || stopping) {
		err = proc.Signal(unix.SIGTERM) // it unmounts when no program uses the mount
	} else {
		err = unmount(runDir, dir, false, lazy)
	}
	if errors.Is(err, syscall.EBUSY) {
		if users := rundir.Users(dev); len(users) > 0 {
			return fmt.Errorf("%s is in use by %s: %w", dir, strings.Join(users, ", "), syscall.EBUSY)
		}
	}
	if err != nil {
		if proc == nil || !errors.Is(err, syscall.EINVAL) {
			return err
		}
		// The directory is already unmounted and the daemon is ending.
	}
	if proc == nil { // the daemon was killed and has left its status tree behind
		fusefs.ClearStatus(runDir)
	}
	if proc == nil || lazy {
		return nil
	}
	return awaitEnd(r, runDir, cmp.Or(dev, r.Dev), proc, stopping, say)
}

// findBound returns the record of the volume that is bound to dir, with a handle on its daemon;
// nil if there is none.
func findBound(runDir, dir string) (*rundir.Record, *rundir.Process) {
	dev := fuseconn.MountDev(dir)
	for _, r := range rundir.Dir(runDir).Records() {
		if dev == "" || r.Dev != dev || r.HeldBelow > 0 { // a later mount may have the number of a member that waits to leave
			continue
		}
		if proc, err := r.Process(); err == nil {
			return r, proc
		}
	}
	return nil, nil
}

// umountBound unmounts a bind mount. It waits for the daemon only if neither this mount namespace
// nor the daemon's has another mount of the volume.
func umountBound(runDir, dir string, r *rundir.Record, proc *rundir.Process, say io.Writer) error {
	if err := unmount(runDir, dir, false, false); err != nil {
		return err
	}
	if len(rundir.PointsOf(r.Dev, append(rundir.MountTable(procfs.Current), rundir.MountTable(procfs.Process(r.LocalPID()))...))) > 0 {
		return nil
	}
	return awaitEnd(r, runDir, r.Dev, proc, false, say)
}

// awaitEnd waits for the daemon of a mount that was unmounted.
func awaitEnd(r *rundir.Record, runDir, dev string, proc *rundir.Process, stopping bool, say io.Writer) error {
	dir := r.Dir
	for wait := sayAfter; ; wait = leavePoll {
		ended, err := proc.Wait(wait)
		if err != nil {
			return err
		}
		if ended {
			r.ClearStatus()
			return awaitHeld(r, runDir, say)
		}
		if dirs := r.HeldFor(); len(dirs) > 0 {
			fmt.Fprintf(say, "%s: unmounted and committed; its daemon is still waiting, since a quorum majority needs it: unmount %s too\n", dir, strings.Join(dirs, ", "))
			return nil
		}
		if wait == sayAfter {
			explainWait(r, runDir, dev, stopping, say)
		}
	}
}

// explainWait says why the daemon of an unmounted directory has not ended.
func explainWait(r *rundir.Record, runDir, dev string, stopping bool, say io.Writer) {
	dir := r.Dir
	if r.IsHeld() {
		fmt.Fprintf(say, "%s: unmounted and committed; still waiting for its daemon, which a quorum majority needs: unmount the other hosts too\n", dir)
	} else if users := rundir.Users(dev); stopping {
		fmt.Fprintf(say, "%s: waiting until no program uses it any more%s\n", dir, strings.Join(append([]string{""}, users...), ", "))
	} else if points := rundir.PointsOf(dev, rundir.MountTable(procfs.Current)); len(points) > 0 {
		fmt.Fprintf(say, "%s: the volume is still mounted on %s: unmount it there too\n", dir, strings.Join(points, ", "))
	} else if len(users) > 0 {
		fmt.Fprintf(say, "%s: the volume is still in use by %s: end that, or unmount the volume there\n", dir, strings.Join(users, ", "))
	} else {
		fmt.Fprintf(say, "%s: still waiting for its daemon: see `scoutfs quorum-status -p %[1]s` and %s. "+
			"If both show nothing, `findmnt -t nsfs` lists mount namespaces without processes, which may have the volume\n", dir, rundir.Dir(runDir).Log(dir))
	}
}

// ForceUnmount stops the daemon of dir without a commit, and unmounts the volume.
func ForceUnmount(runDir, dir string) error {
	r, proc, err := rundir.Dir(runDir).Find(dir)
	if errors.Is(err, syscall.ENOENT) {
		defer fusefs.ClearStatus(runDir)
		return unmount(runDir, dir, true, true)
	}
	if err != nil {
		return err
	}
	defer proc.Close()
	first := forceSignal
	if r.Waiting() {
		first = unix.SIGTERM // there is nothing to lose yet
	}
	for _, sig := range []unix.Signal{first, unix.SIGKILL} {
		if err := proc.Signal(sig); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("signal daemon %d: %w", r.PID, err)
		}
		ended, err := proc.Wait(forceWait)
		if err != nil {
			return err
		}
		if ended {
			r.ClearStatus()
			return detach(r)
		}
	}
	if err := detach(r); err != nil {
		return err
	}
	return fmt.Errorf("%s is unmounted, but its daemon %d does not end, not even after SIGKILL: it waits for a device that does not answer. "+
		"What it was writing may still arrive, so the volume treats this mount as alive until its host is fenced: %w", dir, r.PID, syscall.EBUSY)
}

// detach removes the mount that a forced unmount has left. It leaves other file systems alone.
func detach(r *rundir.Record) error {
	typ := fuseconn.MountType(r.Dir)
	if rundir.IsVolumeType(typ) {
		return fuseconn.Unmount(r.Dir, true, true)
	}
	if slices.Contains(rundir.PointsOf(r.Dev, rundir.MountTable(procfs.Current)), r.Dir) {
		return fmt.Errorf("the daemon of %s was ended, but a mount of type %s hides its dead mount: unmount that, then run this again: %w", r.Dir, typ, syscall.EBUSY)
	}
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// forceWait is how long a forced unmount waits for the daemon to exit by itself.
const forceWait = 10 * time.Second

// sayAfter is how long a command waits before it prints what it waits for.
const sayAfter = 5 * time.Second

// unmounter is a clean unmount of a directory.
//
// The last majority of quorum members leaves together, after all other mounts. A script that
// unmounts several mounts of a volume in turn, as `umount -a` does, would wait for itself. So
// umount does not wait for a member that has committed and is held for another mount of this
// host; the last umount waits for all of them.
type unmounter struct {
	run       rundir.Dir
	dir       string
	lazy      bool
	say       io.Writer
	hostStops func() bool
}

// Unmount unmounts the volume on dir. Unless lazy is set, it waits until the daemon has exited, and
// says why if that takes long.
func Unmount(run rundir.Dir, dir string, lazy bool, say io.Writer) error {
	if stopRetries(run, dir) {
		return nil
	}
	u := unmounter{run: run, dir: dir, lazy: lazy, say: say, hostStops: systemd.HostStops}
	dropNote := passNote(run, dir)
	if err := u.unmountInTime(); err != nil {
		resumeAgent(dir, say)
		return err
	}
	dropNote()
	return nil
}

func (u *unmounter) unmountInTime() error {
	if !inUnlimitedUnit(u.dir) {
		return u.unmount()
	}
	result := make(chan error, 1)
	go func() { result <- u.unmount() }()
	select {
	case err := <-result:
		return err
	case <-time.After(unitStopLimit):
		return refusal(syscall.ETIMEDOUT, "the daemon of %s has not exited in %v: see scoutfs health", u.dir,
			unitStopLimit)
	}
}

func (u *unmounter) unmount() error {
	if r, proc, err := u.run.Find(u.dir); err == nil {
		defer proc.Close()
		return u.stopDaemon(r, proc)
	}
	dev := mountpoint.Dev(u.dir)
	if r, proc := u.findBound(dev); r != nil {
		defer proc.Close()
		return u.unmountBound(r, proc)
	}
	if err := unmountVolume(u.run, u.dir, false, u.lazy); err != nil {
		return u.withUsers(err, dev)
	}
	u.run.ClearStatus() // the daemon was killed and has left its status tree behind
	return nil
}

// unmountVolume unmounts the volume that is mounted on dir. It fails with EINVAL if there is none.
func unmountVolume(run rundir.Dir, dir string, force, lazy bool) error {
	switch typ := mountpoint.Type(dir); {
	case rundir.IsVolumeType(typ):
		return mountpoint.Unmount(dir, force, lazy)
	case typ == "":
		return refusal(syscall.EINVAL, "nothing is mounted on %s%s", dir, daemonsOf(run, dir))
	default:
		return refusal(syscall.EINVAL, "%s is a mount of type %s, not a volume; umount is for that", dir, typ)
	}
}

// daemonsOf names, for an error message, the daemons that serve dir in any mount namespace.
func daemonsOf(run rundir.Dir, dir string) string {
	return run.LivingMounts(func(r *rundir.Record) bool { return r.Dir == dir })
}

// withUsers names the users of the file system dev in an error that says that it is busy.
func (u *unmounter) withUsers(err error, dev string) error {
	if errors.Is(err, syscall.EBUSY) {
		if users := rundir.Users(dev); len(users) > 0 {
			return fmt.Errorf("%s is in use by %s: %w", u.dir, strings.Join(users, ", "), syscall.EBUSY)
		}
	}
	return err
}

// stopDaemon unmounts a directory that has a live daemon.
func (u *unmounter) stopDaemon(r *rundir.Record, proc *rundir.Process) error {
	dev := mountpoint.Dev(u.dir)
	stopping := !u.lazy && u.hostStops()
	if !u.lazy && !stopping {
		if err := checkNoDevices(u.run, r); err != nil {
			return err
		}
	}
	var err error
	switch {
	case r.Waiting() && rundir.IsDeadVolume(u.dir): // the daemon was about to replace this mount
		if err = unmountVolume(u.run, u.dir, false, u.lazy); err == nil {
			_ = proc.Signal(unix.SIGTERM) // it may have failed meanwhile
		}
	case r.Waiting() || stopping:
		err = proc.Signal(unix.SIGTERM) // it unmounts when no application uses the mount
	case u.lazy:
		err = unmountVolume(u.run, u.dir, false, true)
	default:
		err = u.unmountPastOurs(dev)
	}
	// After EINVAL the directory is already unmounted, and the daemon is about to exit.
	if err != nil && !errors.Is(err, syscall.EINVAL) {
		return u.withUsers(err, dev)
	}
	if u.lazy {
		return nil
	}
	return u.awaitExit(r, proc, cmp.Or(dev, r.Dev), stopping)
}

// unmountPastOurs unmounts although a scrape, `scoutfs health` or the unit of the archive agent
// uses the mount.
func (u *unmounter) unmountPastOurs(dev string) error {
	bar := u.run.BarLooks(u.dir)
	defer bar.Close()
	late := time.AfterFunc(sayAfter, func() {
		fmt.Fprintf(u.say, "%s: waiting for a call of scoutfs health or of the metrics: see scoutfs quorum-status\n",
			u.dir)
	})
	bar.Wait()
	late.Stop()
	err := unmountVolume(u.run, u.dir, false, false)
	if !errors.Is(err, syscall.EBUSY) || !stopLoneAgent(u.dir, dev) {
		return err
	}
	if err = unmountVolume(u.run, u.dir, false, false); err != nil {
		startAgent(u.dir, u.say)
	}
	return err
}

// findBound returns the record of the volume dev that is bound to the directory, with a handle on
// its daemon. It returns nil if there is none, or if the unmount does not wait anyway.
func (u *unmounter) findBound(dev string) (*rundir.Record, *rundir.Process) {
	if u.lazy || dev == "" {
		return nil, nil
	}
	for _, r := range u.run.Records() {
		if r.Dev != dev || r.HeldBelow > 0 { // a later mount may have the number of a held member
			continue
		}
		if proc, err := r.Process(); err == nil {
			return r, proc
		}
	}
	return nil, nil
}

// unmountBound unmounts a bind mount. It waits for the daemon only if neither this mount namespace
// nor the daemon's has another mount of the volume.
func (u *unmounter) unmountBound(r *rundir.Record, proc *rundir.Process) error {
	if err := unmountVolume(u.run, u.dir, false, false); err != nil {
		return err
	}
	mounts := append(rundir.MountTable(procfs.Current), rundir.MountTable(procfs.Process(r.LocalPID()))...)
	if len(rundir.PointsOf(r.Dev, mounts)) > 0 {
		return nil
	}
	return u.awaitExit(r, proc, r.Dev, false)
}

// awaitExit waits for the daemon of a mount that was unmounted.
func (u *unmounter) awaitExit(r *rundir.Record, proc *rundir.Process, dev string, stopping bool) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	search := sync.OnceValue(func() *rundir.UserSearch { return rundir.SearchUsers(ctx, dev) })
	explain := u.explainer(r, dev, stopping, func() []string { return search().Users() })
	for wait := sayAfter; ; wait = leavePoll {
		exited, err := proc.Wait(wait)
		if err != nil {
			return err
		}
		if exited {
			r.ClearStatus()
			return u.awaitHeld(r)
		}
		if dirs := r.HeldFor(); len(dirs) > 0 {
			fmt.Fprintf(u.say, "%s: unmounted and committed; its daemon is still waiting, "+
				"since a quorum majority needs it: unmount %s too\n", r.Dir, strings.Join(dirs, ", "))
			return nil
		}
		explain()
	}
}

// explainer returns a function that prints why the command waits. If the first call does not know
// the cause, the first call that knows it prints a second line.
func (u *unmounter) explainer(r *rundir.Record, dev string, stopping bool, findUsers func() []string) func() {
	var said, known bool
	return func() {
		if known {
			return
		}
		var why string
		if why, known = u.explainWait(r, dev, stopping, findUsers); known || !said {
			fmt.Fprintf(u.say, "%s: %s\n", r.Dir, why)
		}
		said = true
	}
}

// explainWait says why the daemon of an unmounted directory has not exited. If the cause is not
// known yet, the text is general.
func (u *unmounter) explainWait(
	r *rundir.Record, dev string, stopping bool, findUsers func() []string,
) (why string, known bool) {
	if r.IsHeld() {
		return "unmounted and committed; still waiting for its daemon, which a quorum majority needs: " +
			"unmount the other hosts too", true
	}
	users := findUsers()
	switch points := rundir.PointsOf(dev, rundir.MountTable(procfs.Current)); {
	case stopping:
		return strings.Join(append([]string{"waiting until no program uses it any more"}, users...), ", "),
			len(users) > 0
	case len(points) > 0:
		return "the volume is still mounted on " + strings.Join(points, ", ") + ": unmount it there too", true
	case len(users) > 0:
		return "the volume is still in use by " + strings.Join(users, ", ") +
			": end that, or unmount the volume there", true
	}
	return fmt.Sprintf("still waiting for its daemon: see `scoutfs quorum-status -p %s` and %s. "+
		"If both show nothing, `findmnt -t nsfs` lists mount namespaces without processes, which may have the volume",
		r.Dir, u.run.Log(r.Dir)), false
}

// awaitHeld waits for the members that earlier commands left running, if r was the last mount of
// its volume here.
func (u *unmounter) awaitHeld(r *rundir.Record) error {
	mounted, held := r.Siblings()
	if len(mounted) > 0 {
		return nil
	}
	for _, o := range held {
		proc, err := o.Process()
		if err != nil {
			continue
		}
		exited, err := proc.Wait(sayAfter)
		if !exited && err == nil {
			fmt.Fprintf(u.say, "%s: still waiting for the daemon of %s, which a quorum majority needs: "+
				"unmount the other hosts too\n", r.Dir, o.Dir)
			_, err = proc.Wait(-1)
		}
		proc.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// ForceUnmount stops the daemon of dir without a commit, and unmounts the volume.
func ForceUnmount(run rundir.Dir, dir string) error {
	if stopRetries(run, dir) {
		return nil
	}
	r, proc, err := run.Find(dir)
	if err != nil {
		defer run.ClearStatus()
		return unmountVolume(run, dir, true, true)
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
		exited, err := proc.Wait(forceWait)
		if err != nil {
			return err
		}
		if exited {
			r.ClearStatus()
			return detach(r)
		}
	}
	if err := detach(r); err != nil {
		return err
	}
	return fmt.Errorf("%s is unmounted, but its daemon %d does not end, not even after SIGKILL: "+
		"it waits for a device that does not answer. What it was writing may still arrive, "+
		"so the volume treats this mount as alive until its host is fenced: %w", dir, r.PID, syscall.EBUSY)
}

// detach removes the mount that a forced unmount has left. It leaves other file systems alone.
func detach(r *rundir.Record) error {
	typ := mountpoint.Type(r.Dir)
	if rundir.IsVolumeType(typ) {
		return mountpoint.Unmount(r.Dir, true, true)
	}
	if slices.Contains(rundir.PointsOf(r.Dev, rundir.MountTable(procfs.Current)), r.Dir) {
		return fmt.Errorf("the daemon of %s was ended, but a mount of type %s hides its dead mount: "+
			"unmount that, then run this again: %w", r.Dir, typ, syscall.EBUSY)
	}
	return nil
}

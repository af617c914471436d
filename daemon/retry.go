// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/client/rundir"
	"scoutfs/daemon/fstab"
	"scoutfs/daemon/systemd"
	"scoutfs/host/mountpoint"
)

// systemd starts a mount unit once, and a failure also fails the services that need the mount. So
// the helper of a unit without a time limit does not fail while there is hope: it tries again.

const (
	firstRetry   = time.Second
	longestRetry = 20 * time.Second
	// unitStopLimit replaces the unit's time limit for an unmount, so that a host can shut down.
	unitStopLimit = 10 * time.Minute
)

// inUnlimitedUnit reports whether systemd waits for this command without a time limit.
func inUnlimitedUnit(dir string) bool {
	if !systemd.InMountUnit(dir) {
		return false
	}
	table, err := fstab.Read(fstab.Path)
	if err != nil {
		return false
	}
	line := table.Volume(dir)
	return line != nil && line.Retries()
}

// absentError says that a device is not there yet, so that no daemon was started.
type absentError struct{ error }

// checkPresent fails for an absent device. It reads nothing, since a hung read cannot be stopped.
func checkPresent(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return absentError{fmt.Errorf("device %s is not available: %w", path, errors.Unwrap(err))}
	}
	defer f.Close()
	if size, _ := f.Seek(0, io.SeekEnd); size == 0 {
		return absentError{fmt.Errorf("device %s has no medium", path)}
	}
	return nil
}

// needsAdministrator reports whether a mount has refused its options or the contents of the
// devices. Another attempt could succeed in the middle of a repair or a copy on another host.
func needsAdministrator(err error) bool { return errors.Is(err, syscall.EINVAL) || isDamage(err) }

// retry repeats an attempt until it succeeds or ctx is done. It reports each new kind of failure.
func retry(ctx context.Context, attempt func() error, report func(error)) error {
	reported := ""
	for pause := firstRetry; ; pause = min(2*pause, longestRetry) {
		err := attempt()
		if _, isAbsent := errors.AsType[absentError](err); isAbsent {
			pause = firstRetry // the other hosts fence this one if it lets them wait
		} else if err == nil || ctx.Err() != nil || needsAdministrator(err) {
			return err
		}
		if err.Error() != reported {
			reported = err.Error()
			report(err)
		}
		if !syncs.Sleep(ctx, pause) {
			return fmt.Errorf("%w while waiting: %v", syscall.EINTR, err)
		}
	}
}

// launchUntilMounted is launch with retries.
func (p *Program) launchUntilMounted(ctx context.Context, a *Args, meta string) error {
	record, _ := a.runDir().NoteRetry(a.Dir, "") // the mount works without it
	defer record.Remove()
	attempt := func() error {
		if r, proc, err := a.runDir().Find(a.Dir); err == nil {
			proc.Close()
			if !r.Waiting() && rundir.IsVolumeType(mountpoint.Type(a.Dir)) {
				return nil // an administrator was faster
			}
			return fmt.Errorf("process %d is still mounting or unmounting the volume", r.PID)
		}
		if p.children.Load() > 0 {
			return errors.New("the last attempt still waits for a device: see multipath -ll and dmesg")
		}
		if err := cmp.Or(checkPresent(meta), checkPresent(a.Data)); err != nil {
			return err
		}
		return p.launch(ctx, a)
	}
	return retry(ctx, attempt, func(err error) {
		fmt.Fprintf(a.Say, "%s: not mounted yet, trying again: %v\n", a.Dir, err)
		_, _ = a.runDir().NoteRetry(a.Dir, err.Error())
	})
}

// stopRetries stops a helper that tries to mount dir. It returns true if there was one, and nothing
// is left to unmount.
func stopRetries(run rundir.Dir, dir string) bool {
	r := run.Retrying(dir)
	if r == nil || !r.Here() {
		return false
	}
	proc, err := r.Process()
	if err != nil {
		return false
	}
	defer proc.Close()
	if proc.Signal(unix.SIGTERM) != nil {
		return false
	}
	exited, _ := proc.Wait(2 * forceWait) // it waits for its daemon
	return exited && !mountpoint.IsMounted(dir) && daemonsOf(run, dir) == ""
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"scoutfs/internal/client/rundir"
	"scoutfs/internal/daemon/systemd"
	"scoutfs/internal/host/mountpoint"
	"scoutfs/internal/host/procfs"
)

// A file server keeps using a dead mount, and gives errors to its clients. systemd cannot tell a
// dead mount from a live one, so the unit scoutfs-alive@.service runs a process that exits with the
// daemon. systemd then stops the services that are bound to that unit, and each new daemon starts
// the unit again. This works in the same way for mounts from fstab, by a service and by hand.

// alivePoll is how often the process looks for a daemon that has stopped serving without an exit.
const alivePoll = 2 * time.Second

// WhileAlive returns when the daemon that serves dir no longer does so. It fails if there is none.
// It makes no call to the mount, which may hang, and does not keep the mount busy.
func WhileAlive(run rundir.Dir, dir string) error {
	dir, err := rundir.RealDir(dir)
	if err != nil {
		return err
	}
	r, proc, err := run.Find(dir)
	if err == nil {
		defer proc.Close()
	}
	if err != nil || !serves(r) {
		return refusal(syscall.ENOTCONN, "no daemon serves %s: mount the volume, or see scoutfs health", dir)
	}
	systemd.Notify("READY=1")
	systemd.Notify(fmt.Sprintf("STATUS=process %d serves the mount", r.PID))
	for serves(r) {
		if exited, err := proc.Wait(alivePoll); exited || err != nil {
			return err
		}
	}
	return nil
}

// serves reports whether a daemon that has not exited answers the calls to its directory. A killed
// daemon may wait for a device, and a member of the quorum may stay after its unmount.
func serves(r *rundir.Record) bool {
	state, err := procfs.Process(r.LocalPID()).State()
	isKilled := err == nil && state.Killed
	top, err := mountpoint.Top(r.Dir)
	isUnmounted := errors.Is(err, os.ErrNotExist) || err == nil && top.Dev != r.Dev
	return !r.Waiting() && !isKilled && !isUnmounted
}

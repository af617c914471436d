// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/format"
	"scoutfs/host/mountpoint"
	"scoutfs/quorum"
)

// close commits and leaves the cluster, after the kernel has closed the connection. If ctx is
// cancelled, it stops waiting for the server and for other mounts.
func (d *Daemon) close(ctx context.Context) error {
	if d.conn != nil {
		<-d.unserved
		if mountpoint.Dev(d.args.Dir) != d.conn.Dev() { // otherwise the connection was aborted
			d.jobs.Load().Unmounted()
		}
		systemd.ForgetNetwork(d.args.Dir, d.log)
		go func() { // sync waits for the last commit, but not for other members to leave
			_ = d.m.Commit(ctx) // Close reports its error
			d.conn.EndSyncs()
		}()
	}
	systemd.Notify("STATUS=unmounted, committing and leaving the cluster")
	start := time.Now()
	if err := d.m.Close(ctx); err != nil {
		return errors.Join(d.serveErr, fmt.Errorf("unmount %s: %w", d.args.Dir, err))
	}
	d.log.Info("unmounted", "dir", d.args.Dir, "took", time.Since(start).Round(time.Millisecond))
	return d.serveErr
}

// takeBack undoes a start that is of no use.
func (d *Daemon) takeBack(ctx context.Context) error {
	if d.conn != nil {
		d.log.Info("the mount command was interrupted: unmounting", "dir", d.args.Dir)
		if d.conn.Unmount(false, false) != nil {
			_ = d.conn.Unmount(true, true)
		}
	}
	return d.close(ctx)
}

// forceOff stops the mount without a commit and closes its connection to the kernel. It unmounts
// unless another file system has the directory.
func (d *Daemon) forceOff() error {
	d.log.Warn("forced unmount: uncommitted changes are lost; check the files that were written last",
		"dir", d.args.Dir)
	d.abort()
	switch {
	case d.conn == nil:
		return nil
	case rundir.IsVolumeType(mountpoint.Type(d.args.Dir)):
		return errors.Join(d.conn.Unmount(true, true), d.lastRequests())
	}
	return errors.Join(d.conn.Abort(), d.lastRequests())
}

// cutOff stops a mount that was fenced. The mount point stays and returns errors, so that
// applications do not write to the directory below it by mistake.
func (d *Daemon) cutOff() error {
	if d.m.IsSnapshot() {
		d.abort()
		err := fmt.Errorf("the read-only devices of %s have changed: %w", d.args.Dir, syscall.ESTALE)
		return errors.Join(err, d.conn.Abort(), d.lastRequests())
	}
	d.log.Error("this mount was fenced and ends: uncommitted changes are lost; "+
		"the leader's log has the reason; mount again", "dir", d.args.Dir)
	d.abort()
	return errors.Join(fmt.Errorf("%s was fenced: %w", d.args.Dir, syscall.ENOLINK), d.conn.Abort(), d.lastRequests())
}

// abort stops all I/O. When it returns, the connection to the kernel may be closed.
func (d *Daemon) abort() {
	d.m.Abort()
	d.announceFailure()
}

// lastRequests waits for the requests of a mount that was aborted. It does not wait for requests
// to a device that hangs: they finish with the process, when the device answers.
func (d *Daemon) lastRequests() error {
	d.conn.EndSyncs()
	select {
	case <-d.unserved:
		return d.serveErr
	case <-time.After(5 * time.Second):
		return nil
	}
}

// recordDeparture notes in a member's record that it has committed and waits to leave.
func (d *Daemon) recordDeparture() {
	if d.rec == nil || d.m.Slot() == mountstate.NoSlot {
		return
	}
	super, slots := d.m.Super(), 0
	for slot := range format.QuorumSlots {
		if _, ok := quorum.SlotAddr(&super.Quorum, slot); ok {
			slots++
		}
	}
	if err := d.rec.MarkHeld(quorum.VotesNeeded(slots)); err != nil {
		d.log.Warn("cannot record the last commit: umount waits until this daemon has ended; check the run directory",
			"err", err)
	}
}

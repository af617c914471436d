// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"scoutfs/daemon/health"
	"scoutfs/host/jobs"
	"scoutfs/mount"
)

// mounter returns the job of the mount command. It must be called while that command still waits.
func (d *Daemon) mounter() jobs.Job {
	if d.program.launched {
		return jobs.Of(int32(os.Getppid()))
	}
	return jobs.Of(int32(os.Getpid()))
}

// watchJobs takes over what the last daemon has noted, before programs can use the mount.
func (d *Daemon) watchJobs() error {
	path, err := d.args.runDir().MakeJobs(d.args.Dir)
	if err != nil {
		return err
	}
	o := jobs.Options{Path: path, Fsid: d.m.Super().Hdr.Fsid, Log: d.log, Mounter: d.mounter()}
	if n := d.successor; n != nil {
		o.IsUpgrade, o.Holds = true, n.state.Holds
	}
	table, err := jobs.Open(o)
	if err != nil {
		return fmt.Errorf("cannot keep track of the jobs that a crash harms: check the run directory: %w", err)
	}
	d.jobs.Store(table)
	d.m.Volume().WatchJobs(table)
	ctx, stop := context.WithCancel(context.Background())
	go table.ForgetEnded(ctx)
	d.atExit = append(d.atExit, table.Close, stop)
	return nil
}

// reportLostJobs logs each lost job, and returns a warning for the mount command or "".
func (d *Daemon) reportLostJobs() string {
	lost := d.jobs.Load().Lost()
	for _, job := range lost {
		d.log.Error("a job has lost changes or locks with the last daemon, and gets EIO: start it again",
			"dir", d.args.Dir, "job", job)
	}
	if len(lost) == 0 {
		return ""
	}
	return "jobs have lost changes or locks with the last daemon, and get EIO: see scoutfs lost-jobs"
}

// withLostJobs returns a status tree with health.LostJobsFile added.
func (d *Daemon) withLostJobs(root *mount.Node) *mount.Node {
	file := mount.JSONNode(health.LostJobsFile, func() any { return d.jobs.Load().Lost() })
	file.Mode, file.Write = 0o600, d.resumeJobs
	return withSysfsFile(root, file)
}

// resumeJobs takes the number of a session, or "all".
func (d *Daemon) resumeJobs(text []byte) error {
	table, name := d.jobs.Load(), strings.TrimSpace(string(text))
	session, err := strconv.ParseUint(name, 10, 31)
	switch {
	case name != "all" && (err != nil || session == 0):
		return syscall.EINVAL
	case table.HasLost() && table.Resume(int32(session)):
		d.log.Warn("jobs go on although they have lost changes or locks: check their files", "session", name)
	case name != "all":
		return syscall.ESRCH
	}
	return nil
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// agentPoll is how often a daemon that has to exit looks at the users of its mount.
const agentPoll = 2 * time.Second

// agentStopWait is longer than the 90 s after which systemd kills an agent.
const agentStopWait = 2 * time.Minute

// systemdSeesMounts is false in another mount namespace, where a directory is not the one that
// systemd knows.
func systemdSeesMounts() bool {
	return systemd.Running() && procfs.Process(1).Namespace("mnt") == procfs.Current.Namespace("mnt")
}

// resumeAgent starts the archive agent again if systemd has stopped it for an unmount that has
// failed.
func resumeAgent(dir string, say io.Writer) {
	isMounted := rundir.IsVolumeType(mountpoint.Type(dir))
	if !isMounted || !systemdSeesMounts() || !systemd.TakeAgentMark(dir) || systemd.HostStops() {
		return
	}
	startAgent(dir, say)
}

func startAgent(dir string, say io.Writer) {
	if err := systemd.RunAgent(dir, true); err != nil {
		fmt.Fprintf(say, "%s: its archive agent is stopped: run systemctl start '%s' (%v)\n", dir,
			systemd.AgentUnit(dir), err)
	}
}

// usersOf tells the unit of the archive agent from the other users of a mount.
func usersOf(dir, dev string) (hasAgent bool, others []string) {
	var found atomic.Bool
	others = rundir.UsersExcept(dev, func(p procfs.Process) bool {
		isAgent := systemd.IsAgent(p, dir)
		if isAgent {
			found.Store(true)
		}
		return isAgent
	})
	return found.Load(), others
}

// stopLoneAgent stops the unit of the archive agent if only the agent keeps the mount busy. It
// waits until the agent has left the mount.
func stopLoneAgent(dir, dev string) (stopped bool) {
	if !systemdSeesMounts() {
		return false
	}
	hasAgent, others := usersOf(dir, dev)
	if !hasAgent || len(others) > 0 || systemd.RunAgent(dir, false) != nil {
		return false
	}
	for began := time.Now(); hasAgent && time.Since(began) < agentStopWait; hasAgent, _ = usersOf(dir, dev) {
		time.Sleep(leavePoll)
	}
	return true
}

// stopAgentLast stops the unit of the archive agent when only the agent keeps the mount busy. It
// starts the unit again if a program turns up before the unmount. At a shutdown, systemd decides.
func (d *Daemon) stopAgentLast(ctx context.Context, dev string) {
	dir := d.args.Dir
	for stopped := false; systemdSeesMounts() && !systemd.HostStops(); {
		if !syncs.Sleep(ctx, agentPoll) {
			return
		}
		hasAgent, others := usersOf(dir, dev)
		data, space := d.m.Volume().LongestWaits() // the search does not find the kernel's NFS server
		needed := (len(others) > 0 || data > 0 || space > 0) && mountpoint.Dev(dir) == dev
		mustStart := needed && stopped
		mustStop := !needed && hasAgent
		if !mustStart && !mustStop {
			continue
		}
		if err := systemd.RunAgent(dir, needed); err != nil {
			d.log.Warn("cannot control the archive agent: stop its unit by hand when no program uses the mount",
				"unit", systemd.AgentUnit(dir), "err", err)
			return
		}
		stopped = !needed
	}
}

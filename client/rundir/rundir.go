// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package rundir owns the layout of the run directory, /run/scoutfs, through which commands find
// the daemons of a host:
//
//	waiting/DIR.json     the [Record] of a daemon that waits for a server
//	mounts/DIR.json      the record of a daemon that serves its directory
//	retrying/DIR.json    the record of a mount helper that repeats failed attempts
//	looks/DIR.lock       locked while a process looks at the archive of a mount, see [Dir.Look]
//	jobs/DIR             the jobs that a crash of the daemon would harm, which package jobs writes
//	log/DIR.log          the output of a daemon in the background
//	sockets/SERVICE/ID   the socket of a [Service]
//	sysfs/ID, debugfs/ID the status tree, which package fusefs mounts
//	agents/DEVICE.NAME   the socket of an archive agent, which package archive makes
//	block/TOKEN.json     a block device, which package ublk records
//	fence-request        written by a mount that has a request for the fence daemon
//
// DIR is the mount point as a file name, and ID is that of the mount, f.FSID.r.RID. Daemons and
// commands of different releases share the directory, so names and fields must not change.
//
// A mount may hang, so nothing here accesses one. The package also finds the processes that use a
// mount, see [Users].
package rundir

import (
	"os"
	"path/filepath"

	"scoutfs/mount/mountstate"

	"scoutfs/host/hostdir"
)

// Dir is the path of a run directory.
type Dir string

// Default is the run directory of all programs that are given no other.
const Default Dir = mountstate.DefaultRunDir

// Check fails if another user than root can change the directory or one of its parts.
func (d Dir) Check() error {
	return hostdir.Check(string(d), recordsWaiting, recordsMounted, "log", Upgrades.dir(), Blocks.dir(),
		Connection.dir(), Alive.dir(), "sysfs", "debugfs", "block", "jobs")
}

// StatusTrees is the directory with the status trees of all mounts, named by their IDs.
func (d Dir) StatusTrees() string { return filepath.Join(string(d), "sysfs") }

// Log is the path of the log file of the daemon that serves dir.
func (d Dir) Log(dir string) string { return filepath.Join(string(d), "log", escapePath(dir)+".log") }

// OpenLog opens the log file of the daemon that serves dir, to append to it.
func (d Dir) OpenLog(dir string) (*os.File, error) {
	if err := hostdir.Make(string(d), "log", 0o755); err != nil {
		return nil, err
	}
	return hostdir.OpenFile(d.Log(dir), os.O_WRONLY|os.O_APPEND, 0o644)
}

// MakeJobs returns the path of the file with the jobs of the mount on dir, and makes its directory.
func (d Dir) MakeJobs(dir string) (string, error) {
	return filepath.Join(string(d), "jobs", escapePath(dir)), hostdir.Make(string(d), "jobs", 0o755)
}

// CallFenced makes the fence daemon of this host, if there is one, check for requests now. It
// writes a file, since inotify reports changes in the run directory but not in the status tree.
func (d Dir) CallFenced() error {
	const name = "fence-request"
	if err := hostdir.Check(string(d), name); err != nil {
		return err
	}
	return hostdir.WriteFile(filepath.Join(string(d), name), nil, 0o600)
}

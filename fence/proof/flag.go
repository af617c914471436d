// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"scoutfs/host/hostdir"
)

// DaemonFlag is a fact that the fence daemon shows to the mounts of its host. It is a lock on a
// file of the run directory, so that it ends with the daemon.
type DaemonFlag string

// The flags, by the names of their files.
const (
	DaemonRuns   DaemonFlag = "fenced.lock"         // a fence daemon runs
	AgentRefused DaemonFlag = "fenced-refused.lock" // it does not trust its agent
	AgentLimited DaemonFlag = "fenced-limited.lock" // its agent can fence only the dead hosts of a [Reach]
)

// Set sets the flag until the file is closed.
func (f DaemonFlag) Set(runDir string) (*os.File, error) {
	if err := hostdir.MkdirAll(runDir, 0o755); err != nil {
		return nil, err
	}
	if err := hostdir.Check(runDir, string(f)); err != nil {
		return nil, err
	}
	file, err := hostdir.OpenFile(filepath.Join(runDir, string(f)), os.O_RDONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		file.Close()
		return nil, &os.PathError{Op: "lock", Path: file.Name(), Err: err}
	}
	return file, nil
}

// IsSet reports whether a process has set the flag.
func (f DaemonFlag) IsSet(runDir string) bool {
	if hostdir.Check(runDir, string(f)) != nil {
		return false
	}
	file, err := os.Open(filepath.Join(runDir, string(f)))
	if err != nil {
		return false
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// The parts of the messages about a refused agent.
const (
	RefusalReason = "the agent looks for mounts in /sys/fs/scoutfs, where only the kernel module has them, " +
		"and would report success for a mount that still writes"
	RefusalRemedy = "set SCOUTFS_FENCED_RUN in /etc/scoutfs/scoutfs-fenced.conf to scoutfs-fence-ssh, " +
		"export SCOUTFS_POWER_OFF there with the command that switches a host off, and reload scoutfs-fenced; " +
		"scoutfs-fence-hosts takes a table of hosts instead of that command"
)

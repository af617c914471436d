// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"os"

	"scoutfs/host/procfs"
)

// Process identifies a process for programs of all PID namespaces of its host.
type Process struct {
	PID       int    // the number in the process's own namespace
	Namespace string // the target of /proc/PID/ns/pid; if empty, the reader's namespace is assumed
	Start     uint64 // clock ticks since boot
}

// ThisProcess identifies the calling process.
func ThisProcess() (Process, error) {
	st, err := procfs.Current.State()
	if err != nil {
		return Process{}, err
	}
	return Process{PID: os.Getpid(), Namespace: procfs.Current.Namespace("pid"), Start: st.Start}, nil
}

// LocalPID is the number that the process has in the PID namespace of the caller, or 0 if it is
// not visible from there. The process may have ended if it is of the same namespace.
func (p Process) LocalPID() int {
	if p.Namespace == "" || p.Namespace == procfs.Current.Namespace("pid") {
		return p.PID
	}
	all, _ := procfs.All()
	for _, other := range all {
		if other.Namespace("pid") != p.Namespace {
			continue
		}
		if status, err := other.Status(); err != nil || status.InnermostPID != p.PID {
			continue
		}
		if st, err := other.State(); err == nil && st.Start == p.Start {
			return int(other)
		}
	}
	return 0
}

// Lives reports whether the process is visible from here and has not ended.
func (p Process) Lives() bool {
	st, err := procfs.Process(p.LocalPID()).State()
	return err == nil && st.Start == p.Start
}

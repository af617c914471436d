// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"os"
	"strings"

	"scoutfs/host/procfs"
)

// An archive agent keeps its mount busy, so systemd stops the agent first. If programs keep the
// mount busy too, they still need the agent to read released files.

// TakeAgentMark removes the mark that the agent's unit leaves if it stops for an unmount of dir,
// and reports whether there was one. It tells such an agent from one that an administrator has
// stopped.
func TakeAgentMark(dir string) bool { return os.Remove("/run/"+AgentUnit(dir)+".resume") == nil }

// RunAgent queues the start or the stop of the agent of the mount on dir. The job does not wait for
// that of the mount's unit, which may be stopping for minutes.
func RunAgent(dir string, run bool) error {
	m, err := openManager(systemdWait)
	if err != nil {
		return err
	}
	defer m.close()
	method := "StopUnit"
	if run {
		method = "StartUnit"
	}
	return m.call(method, AgentUnit(dir), "ignore-dependencies").Err
}

// IsAgent reports whether a process belongs to the unit of the agent of the mount on dir.
func IsAgent(p procfs.Process, dir string) bool { return isInUnit(p, AgentUnit(dir)) }

func isInUnit(p procfs.Process, unit string) bool {
	groups, _ := os.ReadFile(p.Path("cgroup")) // a process that has exited belongs to no unit
	// systemd adds "_" to a name such as io.mount, which could be that of a controller's file.
	return strings.Contains(string(groups), "/"+unit+"\n") || strings.Contains(string(groups), "/_"+unit+"\n")
}

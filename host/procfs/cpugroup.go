// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// CPUGroups finds the group within which the scheduler weighs the threads of this process. systemd
// or an administrator can change that group at any time.
type CPUGroups struct {
	mounts []Mount // of cgroups
	pid    int
}

// NewCPUGroups reads the mount table once, because a host can have thousands of mounts.
func NewCPUGroups() *CPUGroups {
	table, _ := Current.Mounts() // without the table, no group counts as exclusive
	isOther := func(m Mount) bool { return m.Type != "cgroup" && m.Type != "cgroup2" }
	return &CPUGroups{mounts: slices.Clone(slices.DeleteFunc(table, isOther)), pid: os.Getpid()}
}

// IsExclusive reports whether the present group has no process except this one, and perhaps its
// children. leadsSession says that the session was made for this process, so that its autogroup is
// exclusive.
func (c *CPUGroups) IsExclusive(leadsSession bool) bool {
	hasAutogroup := leadsSession && trimmedFile("/proc/sys/kernel/sched_autogroup_enabled") == "1"
	return c.isExclusive(trimmedFile(Current.Path("cgroup")), hasAutogroup)
}

// isExclusive takes the text of the file cgroup. An autogroup counts only while the process is in
// the host's topmost group of the CPU controller, which is not the top that a container sees.
func (c *CPUGroups) isExclusive(groups string, hasAutogroup bool) bool {
	path, isVersion1 := cpuGroupPath(groups)
	top, below, ok := c.locate(path, isVersion1)
	if !ok {
		return false
	}
	dir := filepath.Join(top, below)
	if isVersion1 {
		if hasFile(dir, "release_agent") { // only the topmost group has it
			return hasAutogroup
		}
		return c.isAloneIn(dir)
	}
	if hasFile(dir, "cpu.weight") {
		return c.isAloneIn(dir)
	}
	first, _, _ := strings.Cut(below, "/")
	seesTopmost := !hasFile(top, "cgroup.type") // only the topmost group lacks it
	isInTopmost := seesTopmost && !hasFile(filepath.Join(top, first), "cpu.weight")
	return isInTopmost && hasAutogroup
}

// cpuGroupPath returns the cgroup of the hierarchy that has the CPU controller.
func cpuGroupPath(groups string) (path string, isVersion1 bool) {
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		switch {
		case len(fields) < 3:
		case hasCPU(fields[1]):
			return fields[2], true
		case fields[1] == "":
			path = fields[2]
		}
	}
	return path, false
}

func hasCPU(controllers string) bool { return slices.Contains(strings.Split(controllers, ","), "cpu") }

// locate returns a mount point that shows a cgroup, and the path below it.
func (c *CPUGroups) locate(path string, isVersion1 bool) (top, below string, ok bool) {
	if strings.HasPrefix(path, "/..") { // the group lies outside of the cgroup namespace
		return "", "", false
	}
	for _, m := range c.mounts {
		hasController := m.Type == "cgroup2"
		if isVersion1 {
			hasController = m.Type == "cgroup" && hasCPU(m.SuperOptions)
		}
		below, err := filepath.Rel(m.Root, path)
		if hasController && err == nil && filepath.IsLocal(below) {
			return m.Point, below, true
		}
	}
	return "", "", false
}

// isAloneIn reports whether a cgroup has neither another process nor a group below it.
func (c *CPUGroups) isAloneIn(dir string) bool {
	entries, err := os.ReadDir(dir)
	isLeaf := err == nil && !slices.ContainsFunc(entries, os.DirEntry.IsDir)
	return isLeaf && trimmedFile(filepath.Join(dir, "cgroup.procs")) == strconv.Itoa(c.pid)
}

func hasFile(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// trimmedFile returns "" for a file that cannot be read.
func trimmedFile(path string) string {
	b, _ := readFile(path)
	return strings.TrimSpace(string(b))
}

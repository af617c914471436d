// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// NoMemoryLimit is the result of [MemoryLimit] for a process without a limit.
const NoMemoryLimit = math.MaxUint64

// MemoryLimit returns how many bytes of memory the cgroup of this process and its ancestors allow.
func MemoryLimit() uint64 {
	groups, _ := os.ReadFile(Current.Path("cgroup")) // a kernel may have no cgroups
	table, _ := Current.Mounts()
	return memoryLimit(string(groups), table)
}

// memoryLimit takes the text of the file cgroup, and the mount table.
func memoryLimit(groups string, table []Mount) uint64 {
	limit := uint64(NoMemoryLimit)
	hasMemory := func(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) < 3 {
			continue
		}
		for _, m := range table {
			below, err := filepath.Rel(m.Root, fields[2])
			switch {
			case err != nil || !filepath.IsLocal(below): // the mount shows other groups
			case m.Type == "cgroup2" && fields[1] == "":
				limit = min(limit, leastAbove(m.Point, below, "memory.max", "memory.high"))
			case m.Type == "cgroup" && hasMemory(fields[1]) && hasMemory(m.SuperOptions):
				limit = min(limit, leastAbove(m.Point, below, "memory.limit_in_bytes"),
					hierarchicalLimit(filepath.Join(m.Point, below)))
			}
		}
	}
	return limit
}

// leastAbove returns the least number in the files of a group and of its ancestors up to top.
func leastAbove(top, group string, files ...string) uint64 {
	limit := uint64(NoMemoryLimit)
	for ; ; group = filepath.Dir(group) {
		for _, name := range files {
			text, _ := os.ReadFile(filepath.Join(top, group, name)) // a group may lack the controller
			limit = min(limit, parseLimit(string(text)))
		}
		if group == "." {
			return limit
		}
	}
}

// hierarchicalLimit is the limit of a group of version 1 with all its ancestors, also those that a
// container does not see.
func hierarchicalLimit(dir string) uint64 {
	stat, _ := os.ReadFile(filepath.Join(dir, "memory.stat"))
	for line := range strings.Lines(string(stat)) {
		if value, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
			return parseLimit(value)
		}
	}
	return NoMemoryLimit
}

// parseLimit takes "max", and any other text that is no number, for no limit.
func parseLimit(text string) uint64 {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return NoMemoryLimit
	}
	return n
}

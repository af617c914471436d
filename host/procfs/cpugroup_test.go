// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCPUGroup(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"v2/plain.slice/a.scope/cgroup.procs":  "7\n",
		"v2/system.slice/cpu.weight":           "100\n",
		"v2/system.slice/a.scope/cgroup.procs": "7\n",
		"v2/user.slice/cpu.weight":             "100\n",
		"v2/user.slice/cgroup.procs":           "7\n",
		"v2/user.slice/alone/cpu.weight":       "100\n",
		"v2/user.slice/alone/cgroup.procs":     "7\n",
		"v2/user.slice/shared/cpu.weight":      "100\n",
		"v2/user.slice/shared/cgroup.procs":    "7\n0\n",
		"box/cgroup.type":                      "domain\n",
		"box/cgroup.procs":                     "7\n",
		"v1/release_agent":                     "",
		"v1/alone/cgroup.procs":                "7\n",
		"v1/shared/cgroup.procs":               "7\n8\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	host := []Mount{
		{Type: "cgroup", Root: "/", Point: dir + "/v2", SuperOptions: "rw,cpuset"},
		{Type: "cgroup2", Root: "/", Point: dir + "/v2"},
		{Type: "cgroup", Root: "/", Point: dir + "/v1", SuperOptions: "rw,cpu,cpuacct"},
	}
	container := []Mount{{Type: "cgroup2", Root: "/", Point: dir + "/box"}}
	const never, withAutogroup, always = 0, 1, 2
	for _, c := range []struct {
		groups    string
		mounts    []Mount
		exclusive int
	}{
		{"0::/plain.slice/a.scope", host, withAutogroup},
		{"0::/system.slice/a.scope", host, never}, // the group is the slice
		{"0::/user.slice/alone", host, always},
		{"0::/user.slice/shared", host, never},
		{"0::/user.slice", host, never}, // it has groups below it
		{"0::/../outside", host, never},
		{"0::/", container, never},
		{"0::/user.slice/alone", nil, never},
		{"0::/user.slice/alone\n3:cpu,cpuacct:/", host, withAutogroup},
		{"3:cpu:/alone\n2:cpuset:/\n0::/", host, always},
		{"3:cpu:/shared", host, never},
		{"3:cpu:/missing", host, never},
		{"", host, never},
	} {
		for _, hasAutogroup := range []bool{false, true} {
			want := c.exclusive == always || c.exclusive == withAutogroup && hasAutogroup
			groups := CPUGroups{mounts: c.mounts, pid: 7}
			if got := groups.isExclusive(c.groups, hasAutogroup); got != want {
				t.Errorf("%q, autogroup %v: %v, want %v", c.groups, hasAutogroup, got, want)
			}
		}
	}
}

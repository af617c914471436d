// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMemoryLimit(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"v2/a/memory.max": "900\n", "v2/a/b/memory.max": "max\n", "v2/a/b/memory.high": "max\n",
		"v2/a/c:d/memory.max": "1000\n", "v2/a/c:d/memory.high": "700\n", "v2/free/memory.max": "max\n",
		"v1/a/memory.limit_in_bytes": "500\n", "v1/a/b/memory.limit_in_bytes": "9223372036854771712\n",
		"box/memory.limit_in_bytes": "400\n", "box/memory.stat": "rss 1\nhierarchical_memory_limit 300\n",
		"memory.max": "1\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	table := []Mount{
		{Type: "cgroup2", Root: "/", Point: dir + "/v2"},
		{Type: "cgroup", Root: "/", Point: dir + "/v1", SuperOptions: "rw,memory"},
		{Type: "cgroup", Root: "/pods/one", Point: dir + "/box", SuperOptions: "rw,cpu,memory"},
	}
	for groups, want := range map[string]uint64{
		"0::/a/b\n":                 900,
		"0::/a/c:d\n":               700,
		"0::/free\n":                NoMemoryLimit,
		"0::/../outside\n":          NoMemoryLimit,
		"4:memory:/a/b\n0::/free\n": 500,
		"3:cpu:/a/b\n":              NoMemoryLimit,
		"4:cpu,memory:/pods/one\n":  300,
		"4:cpu,memory:/pods/one2\n": NoMemoryLimit,
		"":                          NoMemoryLimit,
	} {
		if got := memoryLimit(groups, table); got != want {
			t.Errorf("%q: %d, want %d", groups, got, want)
		}
	}
}

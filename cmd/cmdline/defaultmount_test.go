// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"testing"

	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

func TestDefaultMount(t *testing.T) {
	at := func(point, dev string) procfs.Mount {
		return procfs.Mount{Point: point, Dev: dev, Type: "fuse.scoutfs"}
	}
	root := procfs.Mount{Point: "/", Dev: "8:1", Type: "ext4"}
	const several = "this host has several mounts, so name one of them: /a, /b"
	for name, c := range map[string]struct {
		workDir  string
		recorded []string
		table    []procfs.Mount
		want     string
	}{
		"none":               {"/", nil, []procfs.Mount{root}, "no volume is mounted on this host"},
		"one":                {"/ab", []string{"/a"}, []procfs.Mount{root, at("/a", "0:1")}, "/a"},
		"inside":             {"/a/dir", []string{"/a"}, []procfs.Mount{at("/a", "0:1")}, "."},
		"waiting":            {"/", []string{"/a"}, nil, "/a"},
		"mounted again":      {"/", []string{"/a", "/a"}, nil, "/a"},
		"several":            {"/", []string{"/b", "/a"}, nil, several},
		"inside one of them": {"/b", []string{"/b", "/a"}, nil, "."},
		"inside bind mount":  {"/c/dir", []string{"/a"}, []procfs.Mount{at("/a", "0:1"), at("/c", "0:1")}, "."},
		"container":          {"/", nil, []procfs.Mount{root, at("/a", "0:1"), at("/c", "0:1")}, "/a"},
		"container with two": {"/", nil, []procfs.Mount{at("/a", "0:1"), at("/b", "0:2")}, several},
		"removed directory":  {"", []string{"/a"}, nil, "/a"},
	} {
		var records []*rundir.Record
		for _, dir := range c.recorded {
			records = append(records, &rundir.Record{Dir: dir})
		}
		got, err := DefaultMount(c.workDir, records, c.table)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

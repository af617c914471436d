// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"slices"
	"strings"
	"testing"
)

// layers are the folders of doc/design/architecture.md#packages, the lowest first. A package
// imports only its own layer and lower ones, and a folder of internal imports no later folder of
// internal.
var layers = [][]string{
	{"internal/base", "internal/host"},
	{"internal/disk", "internal/fence", "format", "iouring", "block", "btree", "alloc", "srch"},
	{"internal/cluster", "rpc", "quorum", "lock", "server"},
	{"internal/kernel", "txn", "volume", "mount"},
	{"mkfs", "check", "dump", "repair"},
	{"fuseconn", "kernelcache", "fusefs", "ublk"},
	{"internal/client", "internal/query", "internal/trees", "internal/tape", "archive", "monitor"},
	{"internal/fsck", "internal/daemon", "internal/cmdline", "internal/measure", "bench", "cmd"},
}

// archiverImports is all that the archiver may import: it changes a volume only through a mount.
var archiverImports = []string{
	"archive", "format", "internal/base", "internal/host", "internal/disk/view", "internal/client",
}

// pure packages have no clock, socket or file of their own.
var pure = map[string][]string{
	"format":                     {"os", "net", "golang.org/x/sys/unix"},
	"btree":                      {"os", "net", "time", "golang.org/x/sys/unix"},
	"alloc":                      {"os", "net", "time", "golang.org/x/sys/unix"},
	"internal/daemon/lifecycle":  {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
	"archive/internal/ownership": {"os", "net", "time", "sync", "context"},
	"server/membership":          {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
}

// testOnly reports whether only tests may import the package. It may import anything.
func testOnly(dir string) bool {
	others := []string{
		"archive/internal/simtest", "archive/internal/rig",
		"block/blocktest", "check/checktest", "tests", "tests/guest",
	}
	return strings.HasPrefix(dir, "internal/test/") || slices.Contains(others, dir)
}

// folderOf returns the index of the folder that has the package in dir, or -1.
func folderOf(folders []string, dir string) int {
	return slices.IndexFunc(folders, func(folder string) bool { return strings.HasPrefix(dir+"/", folder+"/") })
}

// layerOf returns the index of the layer that has the package in dir, or -1.
func layerOf(dir string) int {
	return slices.IndexFunc(layers, func(folders []string) bool { return folderOf(folders, dir) >= 0 })
}

// mayImport reports whether the package in dir may import the package in other.
func mayImport(dir, other string) bool {
	switch {
	case testOnly(other):
		return false
	case strings.HasPrefix(dir+"/", "archive/"):
		return folderOf(archiverImports, other) >= 0
	case strings.HasPrefix(dir, "internal/") && strings.HasPrefix(other, "internal/"):
		all := slices.Concat(layers...)
		return folderOf(all, other) <= folderOf(all, dir)
	}
	return layerOf(other) <= layerOf(dir)
}

func TestLayers(t *testing.T) {
	for _, f := range files(t) {
		if testOnly(f.dir) || f.test() || f.dir == "." {
			continue
		}
		if layerOf(f.dir) < 0 {
			t.Errorf("%s is in no layer: move its package into one of the folders of internal", f.path())
			continue
		}
		for _, im := range f.imports() {
			if slices.Contains(pure[f.dir], im) {
				t.Errorf("%s imports %s: package %s has no clock, socket or file; pass them in", f.path(), im, f.dir)
			}
			if dir, ours := strings.CutPrefix(im, "scoutfs/"); ours && !mayImport(f.dir, dir) {
				t.Errorf("%s must not import %s: declare what you need as an interface", f.path(), im)
			}
		}
	}
}

func TestLayersForbid(t *testing.T) {
	for _, c := range [][2]string{
		{"txn", "archive"}, {"server", "txn"}, {"volume", "fusefs"}, {"archive/policy", "volume"},
		{"check", "fuseconn"}, {"mount", "fuseconn"}, {"mount", "internal/test/simdisk"},
		{"internal/host/procfs", "format"}, {"internal/base/text", "internal/host/procfs"},
		{"internal/disk/view", "internal/fence/proof"}, {"internal/fsck/online", "internal/daemon"},
	} {
		if mayImport(c[0], c[1]) {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"slices"
	"strings"
	"testing"
)

// folders are the parts of the program, the lowest first, as doc/design/architecture.md draws them.
// A package imports only its own folder and earlier ones.
var folders = []string{
	"base", "host", "format", "iouring", "block", "btree", "alloc", "srch", "fence", "quorum", "cluster", "txn",
	"volume", "mount", "fusefs", "client", "archive", "offline", "query", "daemon", "bench", "cmd",
}

// archiverImports is all that the archiver may import: it changes a volume only through a mount.
var archiverImports = []string{"archive", "format", "base", "host", "btree/view", "client"}

// pure packages have no clock, socket or file of their own.
var pure = map[string][]string{
	"format":                        {"os", "net", "golang.org/x/sys/unix"},
	"btree":                         {"os", "net", "time", "golang.org/x/sys/unix"},
	"alloc":                         {"os", "net", "time", "golang.org/x/sys/unix"},
	"daemon/lifecycle":              {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
	"archive/destination/ownership": {"os", "net", "time", "sync", "context"},
	"cluster/server/membership":     {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
}

// testOnly reports whether only tests may import the package. It may import anything.
func testOnly(dir string) bool {
	return folderOf([]string{"tests", "block/blocktest", "btree/btreetest", "offline/check/checktest"}, dir) >= 0
}

// folderOf returns the index of the folder that has the package in dir, or -1.
func folderOf(folders []string, dir string) int {
	return slices.IndexFunc(folders, func(folder string) bool { return strings.HasPrefix(dir+"/", folder+"/") })
}

// mayImport reports whether the package in dir may import the package in other.
func mayImport(dir, other string) bool {
	switch {
	case testOnly(other):
		return false
	case strings.HasPrefix(dir+"/", "archive/"):
		return folderOf(archiverImports, other) >= 0
	}
	return folderOf(folders, other) <= folderOf(folders, dir)
}

func TestLayers(t *testing.T) {
	for _, f := range files(t) {
		if testOnly(f.dir) || f.test() || f.dir == "." {
			continue
		}
		if folderOf(folders, f.dir) < 0 {
			t.Errorf("%s is in no part of the program: move its package into one of %v", f.path(), folders)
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
		{"txn", "archive"}, {"cluster/server", "txn"}, {"volume", "fusefs"}, {"archive/policy", "volume"},
		{"client", "offline/check"}, {"mount", "fusefs/fuseconn"}, {"mount", "tests/rig/simdisk"},
		{"host/procfs", "format"}, {"base/text", "host/procfs"}, {"btree/view", "fence/proof"},
		{"offline/salvage", "daemon"},
	} {
		if mayImport(c[0], c[1]) {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}

// The first column of the page's table has the folders in their order, the highest first.
func TestPageDrawsTheFolders(t *testing.T) {
	drawn := firstGroups("(?m)^\\| \\*\\*`(\\w+)`\\*\\* \\|", markdownPages(t)["doc/design/architecture.md"])
	slices.Reverse(drawn)
	if !slices.Equal(drawn, folders) {
		t.Errorf("the page has %v, want %v", drawn, folders)
	}
}

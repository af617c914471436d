// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// group is a set of packages with one purpose. Each of its packages may import the earlier ones,
// the utilities, and the packages of the groups that it uses.
type group struct {
	name     string
	uses     []string
	packages []string
}

// utilities know nothing of volumes. Each may import the earlier ones.
var utilities = []string{
	"internal/timescale",
	"internal/invariants",
	"internal/printable",
	"internal/hostdir",
	"internal/explained",
	"internal/ratelog",
	"internal/durable",
	"internal/synctestlock",
	"internal/defaults",
	"internal/counters",
	"internal/procfs",
	"internal/fusetrace",
	"internal/mountpoint",
	"internal/latency",
	"internal/sample",
	"internal/userinput",
	"internal/fixedmem",
	"internal/workgate",
	"internal/oomscore",
	"internal/fenceagent",
	"internal/fencehosts",
	"internal/slowdisk",
	"internal/results",
	"internal/daemonlog",
	"internal/cmdline",
	"internal/child",
	"internal/share",
	"internal/lockstep",
	"internal/waits",
	"internal/callermem",
}

// groups are the six groups of doc/design/architecture.md, and the commands that wire them together.
var groups = []group{
	{"disk", nil, []string{
		"format",
		"iouring",
		"internal/spare",
		"internal/reserve",
		"block",
		"internal/stamp",
		"internal/zerocopy",
		"btree",
		"internal/damage",
		"alloc",
		"srch",
		"internal/checkresult",
		"internal/ioctl",
		"internal/projectquota",
		"internal/view",
		"internal/view/paths",
	}},
	{"cluster", []string{"disk"}, []string{
		"internal/slotaddr",
		"internal/filelock",
		"internal/pin",
		"internal/trim",
		"internal/sizenews",
		"internal/clusterkey",
		"internal/fenceblocks",
		"rpc",
		"quorum",
		"lock",
		"server/membership",
		"server/internal/store",
		"server",
		"internal/snapshot",
	}},
	{"file system", []string{"disk", "cluster"}, []string{
		"txn",
		"internal/coherence",
		"volume",
		"mount/internal/registry",
		"mount",
	}},
	{"kernel", []string{"disk", "cluster", "file system"}, []string{
		"fuseconn",
		"kernelcache",
		"fusefs",
		"ublk",
	}},
	{"offline", []string{"disk", "cluster", "file system"}, []string{
		"mkfs",
		"check",
		"dump",
		"internal/superrepair",
		"repair",
	}},
	{"programs on a mount", []string{"disk", "file system", "kernel", "offline"}, []string{
		"internal/client",
		"internal/scan",
		"internal/changes",
		"internal/quotarule",
		"internal/project",
		"archive/internal/progress",
		"archive/internal/traits",
		"archive/internal/sparse",
		"archive/internal/pieces",
		"archive/internal/segment",
		"archive/internal/spill",
		"archive/policy",
		"archive/container",
		"archive/objects",
		"archive/internal/sealed",
		"archive/internal/env",
		"archive/internal/state",
		"archive/internal/queue",
		"archive/internal/destination",
		"archive/internal/inode",
		"archive/internal/copier",
		"archive/internal/recall",
		"archive/internal/catalog",
		"archive/internal/restore",
		"archive/internal/maintenance",
		"archive/internal/users",
		"archive",
		"internal/query",
		"internal/query/export",
		"internal/query/find",
		"internal/usage",
		"monitor",
		"bench",
	}},
	{"commands", []string{"disk", "cluster", "file system", "kernel", "offline", "programs on a mount"}, []string{
		"internal/systemd",
		"internal/rundir",
		"internal/health",
		"internal/salvage",
		"internal/onlinecheck",
		"internal/periodiccheck",
		"internal/fenced",
		"internal/archivexattr",
		"internal/daemon/lifecycle",
		"internal/daemon",
		"internal/devices",
		"internal/top",
		"internal/manpage",
		"internal/results/tables",
		"cmd/scoutfs-bench",
		"cmd/scoutfs",
	}},
}

// pure packages have no clock, socket or file of their own.
var pure = map[string][]string{
	"format":                    {"os", "net", "golang.org/x/sys/unix"},
	"btree":                     {"os", "net", "time", "golang.org/x/sys/unix"},
	"alloc":                     {"os", "net", "time", "golang.org/x/sys/unix"},
	"internal/daemon/lifecycle": {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
	"server/membership":         {"os", "net", "time", "sync", "golang.org/x/sys/unix"},
}

// testOnly reports whether only tests may import the package. It may import anything.
func testOnly(dir string) bool {
	others := []string{"archive/internal/simtest", "block/blocktest", "check/checktest", "tests", "tests/guest"}
	return strings.HasPrefix(dir, "internal/test/") || slices.Contains(others, dir)
}

// groupOf returns the group of a package. The utilities count as a group that uses no other.
func groupOf(dir string) (group, bool) {
	for _, g := range groups {
		if slices.Contains(g.packages, dir) {
			return g, true
		}
	}
	return group{name: "utilities", packages: utilities}, slices.Contains(utilities, dir)
}

// mayImport reports whether the package in dir may import the package in other.
func mayImport(dir, other string) bool {
	own, _ := groupOf(dir)
	theirs, known := groupOf(other)
	switch {
	case !known:
		return false
	case own.name == theirs.name:
		return slices.Index(own.packages, other) < slices.Index(own.packages, dir)
	case slices.Contains(utilities, other):
		return true
	case strings.HasPrefix(dir, "archive"):
		// The archiver changes a volume only through its mount.
		return other == "format" || strings.HasPrefix(other, "internal/view")
	}
	return slices.Contains(own.uses, theirs.name)
}

func TestGroups(t *testing.T) {
	for _, f := range files(t) {
		if testOnly(f.dir) || f.test() || f.dir == "." {
			continue
		}
		own, known := groupOf(f.dir)
		if !known {
			t.Errorf("%s: package %s is in no group: add it to this test and to doc/design/architecture.md", f.path(), f.dir)
			continue
		}
		for _, im := range f.imports() {
			if slices.Contains(pure[f.dir], im) {
				t.Errorf("%s imports %s: package %s has no clock, socket or file; pass them in", f.path(), im, f.dir)
			}
			if dir, ours := strings.CutPrefix(im, "scoutfs/"); ours && !mayImport(f.dir, dir) {
				t.Errorf("%s (%s) must not import %s: declare what you need as an interface", f.path(), own.name, im)
			}
		}
	}
}

func TestGroupsForbid(t *testing.T) {
	for _, c := range [][2]string{
		{"txn", "archive"}, {"btree", "alloc"}, {"server", "txn"}, {"volume", "fusefs"}, {"archive", "volume"},
		{"check", "fuseconn"}, {"mount", "fuseconn"}, {"internal/procfs", "format"}, {"mount", "internal/test/simdisk"},
	} {
		if mayImport(c[0], c[1]) {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}

func TestGroupsNamePackagesThatExist(t *testing.T) {
	for _, g := range append([]group{{packages: utilities}}, groups...) {
		for _, dir := range g.packages {
			if _, err := os.Stat(filepath.Join(root, dir)); err != nil {
				t.Error(err)
			}
		}
	}
}

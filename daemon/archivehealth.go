// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"slices"
	"time"

	"scoutfs/archive"
	"scoutfs/daemon/health"
	"scoutfs/mount"
)

// faultsAge is how long an answer about the archive serves all readers.
const faultsAge = time.Second

func (d *Daemon) readArchiveHealth() (h health.Archive) {
	if d.snapshot.Load() {
		return h
	}
	if err := d.archiveStatus(context.Background(), "--"+health.FaultsFlag, &h); err != nil {
		h = health.UncheckedArchive("the daemon cannot read its state, ask as root", "")
	}
	var faults []archive.Fault
	for _, f := range h.Faults {
		f.Detail, f.Subject = "", ""
		if !slices.Contains(faults, f) {
			faults = append(faults, f)
		}
	}
	return health.Archive{HasArchive: h.HasArchive, Faults: faults, Notices: h.Notices}
}

// withArchiveHealth returns a status tree with health.ArchiveFile added.
func (d *Daemon) withArchiveHealth(root *mount.Node) *mount.Node {
	return withSysfsFile(root, mount.JSONNode(health.ArchiveFile, func() any {
		if h, fresh := d.faults.Get(faultsAge, health.ArchiveWait, d.readArchiveHealth); fresh {
			return h
		}
		return health.SilentArchive()
	}))
}

// withSysfsFile returns a status tree with a file added to sysfs.
func withSysfsFile(root, file *mount.Node) *mount.Node {
	tree := *root
	tree.Children = func() (dirs []*mount.Node) {
		for _, d := range root.Children() {
			dir := *d
			if d.Name == "sysfs" {
				dir.Children = func() []*mount.Node { return append(d.Children(), file) }
			}
			dirs = append(dirs, &dir)
		}
		return dirs
	}
	return &tree
}

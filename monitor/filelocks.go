// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"slices"
	"strings"

	"scoutfs/mount"
)

// fileLocksLocal leaves out mounts with locks=local, which an administrator has chosen.
func fileLocksLocal(f *Facts, found report) {
	mounts := f.Vitals.Mounts
	i := slices.IndexFunc(mounts, func(p mount.Peer) bool { return p.Self })
	if i < 0 || len(mounts) == 1 || mounts[i].FileLocks == "local" {
		return
	}
	if mounts[i].FileLocks == "limited" {
		found(f.command("mounts -p"), "the leader has no file locks, so flock and fcntl exclude only programs of "+
			"this mount, or fail with locks=cluster: upgrade all quorum members")
		return
	}
	var lacking []string
	for _, p := range mounts {
		if p.FileLocks == "unsupported" {
			lacking = append(lacking, describe(&p))
		}
	}
	if lacking != nil {
		found(f.command("mounts -p"), "flock and fcntl do not hold between other mounts and %s: "+
			"unmount there, and mount again with this version", strings.Join(lacking, ", "))
	}
}

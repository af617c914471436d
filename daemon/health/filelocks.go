// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"

	"scoutfs/mount"
)

// fileLocksLocal reports the mounts whose programs never ask the leader for a file lock, so that it
// cannot refuse them. It is silent if this mount has locks=local, or grants no locks.
func fileLocksLocal(f *Facts, found report) {
	mounts := f.Vitals.Mounts
	i := slices.IndexFunc(mounts, func(p mount.Peer) bool { return p.Self })
	if i < 0 || len(mounts) == 1 || mounts[i].FileLocks == "local" || mounts[i].FileLocks == "limited" {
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

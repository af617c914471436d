// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// BackUpFiles is [Copier.Backup] with any age for some regular files.
func (c *Copier) BackUpFiles(ctx context.Context, inos []format.Ino, r *env.Report) error {
	spec := state.JobSpec{Kind: state.CopyJob, Group: dueGroup, Due: c.env.Now()}
	jobs, err := c.worker.Hold(spec, inos)
	if err != nil {
		return err
	}
	return c.backUpJobs(ctx, jobs, &backup{anyAge: true}, r)
}

// Lacking returns the destinations in which a file with data lacks a good copy that its rule asks
// for, or the present names, attributes or digest.
func (c *Copier) Lacking(f *inode.File) (names []string) {
	if !f.HasData() { // such a file does not record where it is
		return nil
	}
	for _, want := range WantedCopies(c.dir.Policy(), f) {
		if action, _ := actionFor(c.env, f, want, true); action != noAction || f.CopyAt(want.To) == nil {
			names = append(names, want.To)
		}
	}
	return names
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"fmt"
	"syscall"

	"scoutfs/host/jobs"
)

// ErrLostJob refuses a change.
var ErrLostJob = fmt.Errorf("the caller's job has lost changes or locks in a crash: %w", syscall.EIO)

// WatchJobs notes all later changes and commits in a table, and refuses the changes of the jobs
// that have lost some.
func (v *Volume) WatchJobs(t *jobs.Table) {
	v.jobs.Store(t)
	v.engine.OnDurable(t.NoteCommit)
}

// Jobs returns the table of [Volume.WatchJobs], or nil.
func (v *Volume) Jobs() *jobs.Table { return v.jobs.Load() }

// isRefused reports whether the caller belongs to a job that has lost changes. The kernel reads and
// writes pages for all jobs.
func (o *op) isRefused() bool { return !o.kernel.Pages && o.v.Jobs().Refuses(o.c.PID) }

// endHold keeps the changes of the call's hold, and notes whose they are.
func (o *op) endHold() {
	o.dirty = o.hold.Seq()
	epoch := o.hold.Done()
	if o.isWriteback {
		o.v.Jobs().NoteStores(epoch)
	} else if !o.kernel.Pages {
		o.v.Jobs().NoteChange(o.c.PID, epoch)
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
)

// The commands know the types of the parts by these names.

// Report is the outcome of a task.
type Report = env.Report

// Preview is the report that a command would give.
type Preview = env.Preview

// Meter tells how far a command has come. Any goroutine may read it while the command runs.
type Meter = activity.Meter

// Progress is the reading of a [Meter].
type Progress = activity.Progress

// TaskOptions are the settings of [Archive.Task]. The zero value is the default.
type TaskOptions = maintenance.Options

// Member describes a worker, which is a process that works on the archive. It has nothing to do
// with the members of the quorum.
type Member = state.WorkerInfo

// Request is what is left of a bulk recall.
type Request = recall.Request

// Verifications counts the copies that were read back or verified.
type Verifications = destination.Verifications

// State is what the archive has done with a file that has data.
type State = inode.State

// States of files. See doc/guide/archive.md#see-what-is-archived.
const (
	Pending    = inode.Pending
	Releasable = inode.Releasable
	Pinned     = inode.Pinned
	Released   = inode.Released
	NoArchive  = inode.NoArchive
	Unmatched  = inode.Unmatched
	Damaged    = inode.Damaged
)

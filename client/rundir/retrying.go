// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"scoutfs/host/hostdir"
)

const recordsRetrying = "retrying"

// NoteRetry records that this process tries to mount dir until it succeeds.
func (d Dir) NoteRetry(dir, failure string) (*Record, error) {
	return d.add(recordsRetrying, &Record{Dir: dir, Failure: failure})
}

// Retrying returns the record of [Dir.NoteRetry] while its process lives, and otherwise nil.
func (d Dir) Retrying(dir string) *Record {
	r, err := d.read(d.recordPath(recordsRetrying, dir))
	if err != nil || hostdir.Check(string(d), recordsRetrying) != nil || r.Dir != dir || !r.Lives() {
		return nil
	}
	return r
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import "slices"

// A rehearsal is a volume that a restore has made with --read-only. It must show what the named
// destinations would give alone, so it reads no copy in the other ones until a take-over.

// rehearsalNote has the names of the destinations that a rehearsal reads.
const rehearsalNote = "rehearsal"

// SetRehearsal limits the volume to the copies in some destinations. nil lifts that limit.
func (d *Dir) SetRehearsal(names []string) error {
	if err := d.SetNote(rehearsalNote, names); err != nil {
		return err
	}
	d.rehearsal.Store(&names)
	return nil
}

// loadRehearsal reads the note only once on other volumes, since these do not become rehearsals.
func (d *Dir) loadRehearsal() error {
	if known := d.rehearsal.Load(); known != nil && *known == nil {
		return nil
	}
	var names []string
	if err := d.Note(rehearsalNote, &names); err != nil {
		return err
	}
	d.rehearsal.Store(&names)
	return nil
}

// IsLeftOut reports whether the volume is a rehearsal without a destination. The answer is as old
// as the policy that is in force.
func (d *Dir) IsLeftOut(destination string) bool {
	names := d.rehearsal.Load()
	return names != nil && *names != nil && !slices.Contains(*names, destination)
}

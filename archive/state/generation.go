// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

// A generation names a volume in owners, dumps and indexes, whose field for it is called fsid. The
// first generation of a volume is its fsid. A copy of the devices has the same one, so a volume
// takes a new generation when it gives up what such a copy has written.

// GenerationsNote has the generations that have followed the fsid, the oldest first.
const GenerationsNote = "generations"

// Generations returns all generations of this volume, the oldest first. They share the numbers of
// inodes and transactions.
func (d *Dir) Generations() ([]uint64, error) {
	var later []uint64
	err := d.Note(GenerationsNote, &later)
	return append([]uint64{d.env.Volume.Fsid()}, later...), err
}

// Generation returns the generation in whose name this volume writes.
func (d *Dir) Generation() (uint64, error) {
	all, err := d.Generations()
	return all[len(all)-1], err
}

// SetGeneration makes this volume write in the name of another generation.
func (d *Dir) SetGeneration(generation uint64) error {
	all, err := d.Generations()
	if err != nil || all[len(all)-1] == generation {
		return err
	}
	return d.SetNote(GenerationsNote, append(all[1:], generation))
}

// IsRestoring reports whether a restore has made this volume, and has not taken its destinations.
func (d *Dir) IsRestoring() (is bool, _ error) {
	err := d.Note("restoring", &is)
	return is, err
}

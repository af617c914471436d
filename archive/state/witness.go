// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
)

// WitnessFile has known contents on the data device. The metadata cannot show that this device was
// replaced or erased, and not each file without a copy has checksums that could.
const WitnessFile = "witness"

const witnessLine = "If this file loses its text, the archiver takes the data device for lost.\n"

// ErrDataLost says that no file may be copied yet.
var ErrDataLost = fmt.Errorf("the data device was replaced or erased, so nothing is copied until an agent or "+
	"'scoutfs archive scrub MOUNT' has marked the online files: %w", unix.EIO)

// CheckWitness fails with [ErrDataLost] if not one line of the witness is left. A missing witness
// shows nothing, and neither does one that the device cannot read.
func (d *Dir) CheckWitness() error {
	v := d.env.Volume
	st, err := v.Lookup(d.ino, WitnessFile)
	if err != nil {
		return env.Wrap(env.IgnoreGone(err), "read %s", d.Path(WitnessFile))
	}
	buf := make([]byte, container.BlockSize)
	n, err := v.ReadUnchecked(st.Ino, 0, 0, buf)
	if errors.Is(err, unix.EIO) {
		d.env.Rare.Warn("witness", "the archiver cannot tell whether the data device was erased: check the device, "+
			"and remove this file to get a new one", "path", d.Path(WitnessFile), "err", err)
		return nil
	}
	if err != nil {
		return env.Wrap(env.IgnoreGone(err), "read %s", d.Path(WitnessFile))
	}
	if n < len(witnessLine) || strings.Contains(string(buf[:n]), witnessLine) {
		return nil
	}
	return ErrDataLost
}

// PlaceWitness writes the witness if it is missing. A full volume goes without one until it has
// room.
func (d *Dir) PlaceWitness() error {
	_, err := d.env.Volume.Lookup(d.ino, WitnessFile)
	if err == unix.ENOENT {
		err = d.writeFile(d.ino, WitnessFile, strings.Repeat(witnessLine, container.BlockSize/len(witnessLine)))
	}
	return env.Wrap(env.Ignore(err, unix.EEXIST, unix.ENOSPC, unix.EDQUOT), "write %s", d.Path(WitnessFile))
}

// DismissWitness removes a witness whose loss was dealt with.
func (d *Dir) DismissWitness() error {
	return env.Wrap(env.IgnoreGone(d.env.Volume.Remove(d.ino, WitnessFile)), "remove %s", d.Path(WitnessFile))
}

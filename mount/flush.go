// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"

	"scoutfs/block"
	"scoutfs/block/reserve"
)

// A device that fails a flush may have lost any write since its last flush, and it tells only one
// caller. All parts of a daemon flush through fencedDevice, so this file alone deals with that. See
// doc/reference/protocol.md#failed-flushes.

// Flush fails once the device is shut off. A failure of the device shuts it off.
func (g *fencedDevice) Flush() error {
	g.progress.Begin(true)
	g.flushes.Begin(true)
	err := g.flushAlone()
	g.flushes.End(true, nil) // see failures
	g.progress.End(true, err)
	return err
}

func (g *fencedDevice) flushAlone() error {
	g.flushing.Lock()
	defer g.flushing.Unlock()
	if g.shut.Load() {
		return block.ErrShut
	}
	err := g.Device.Flush()
	switch {
	case g.shut.Load(): // the other device may be on the same disk, and have failed meanwhile
		return block.ErrShut
	case err == nil:
	case reserve.IsRefusal(err): // the disk has not run the command, so its cache is as it was
		g.failures.writes.note(true)
		g.keeper.NoteError(err)
	case g.onFailedFlush == nil:
		g.shut.Store(true)
	default:
		g.onFailedFlush(err)
		return block.ErrShut
	}
	return err
}

// endAfterFlush shuts both devices off. A commit would give files blocks whose new data is lost,
// and which then show the data of deleted files.
func (m *Mount) endAfterFlush(err error) {
	m.failedFlush.CompareAndSwap(nil, new(fmt.Errorf("mount: a device has failed a flush (check dmesg and "+
		"multipath -ll, and try again): %w", err)))
	m.endAsFenced("a device has failed a flush and may have lost writes, so this mount ends as if it were fenced: "+
		"check the device (dmesg, multipath -ll), mount again, and write again what was not synced", "err", err)
}

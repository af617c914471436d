// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// overwriteLoop ends the mount if the start of the metadata device was overwritten. Without quorum
// blocks no server may write and none can be elected, so all writes and the unmount would wait for
// ever. The mount does not replace the blocks: they are what keeps two leaders apart, and the other
// program may still be writing.
func (m *Mount) overwriteLoop() {
	tick := time.NewTicker(stallPoll)
	defer tick.Stop()
	for seen := 0; seen < 2; { // one wrong answer of a device must not end the mount
		select {
		case <-m.ctx.Done():
			return
		case <-tick.C:
		}
		seen++
		if !m.lacksQuorumBlocks() {
			seen = 0
		}
	}
	m.endAsFenced("the start of the metadata device was overwritten, so this mount ends as if it were fenced: "+
		"stop the program that has written there, unmount everywhere, and run scoutfs check --salvage",
		"device", m.dev.meta.Name())
}

// lacksQuorumBlocks reports whether the blocks of all slots can be read, and are damaged.
func (m *Mount) lacksQuorumBlocks() bool {
	for slot := range format.QuorumSlots {
		_, err := quorum.ReadSlot(m.dev.meta, m.super.Hdr.Fsid, slot)
		if corrupt := new(format.CorruptError); !errors.As(err, &corrupt) {
			return false
		}
	}
	return true
}

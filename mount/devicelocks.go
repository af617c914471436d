// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"fmt"
	"time"

	"scoutfs/block"
	"scoutfs/fence/proof"
)

// killedWait is how long a mount waits for the kernel to close the devices of a killed daemon. It
// is shorter than deviceWait, so that the error names that daemon.
var killedWait = 30 * time.Second

// lockSlot locks the quorum slot, and fails if another mount of this host holds it.
func (m *Mount) lockSlot(slot int) error {
	meta := m.dev.metaFile
	killed, err := lockAfterKilled(func() error { return meta.LockSlot(slot) },
		func() int { return m.killedHolder(slot) })
	switch {
	case killed != 0:
		return block.Refuse(err, "quorum slot %d of %s is in use, and %s", slot, meta.Name(), stillOpen(killed))
	case errors.Is(err, block.ErrBusy):
		return block.Refuse(err, "quorum slot %d of %s is in use by a living mount on this host", slot, meta.Name())
	case err != nil:
		return block.Refuse(err, "quorum slot %d of %s cannot be locked: %v", slot, meta.Name(), err)
	}
	m.o.Log.Debug("locked quorum slot", "slot", slot)
	return nil
}

// lockAfterKilled is [block.LockSoon], but goes on for killedWait while inWay returns the process
// number of a killed daemon. If it gives up then, killed is that number.
func lockAfterKilled(lock func() error, inWay func() int) (killed int, err error) {
	for began := time.Now(); ; {
		killed = inWay() // first, since it may close the devices right after the last attempt
		if err = block.LockSoon(lock); killed == 0 || !errors.Is(err, block.ErrBusy) {
			return 0, err
		}
		if time.Since(began) >= killedWait {
			return killed, err
		}
	}
}

// killedDaemon returns the process number of a killed daemon that still has the devices open, or 0.
func (m *Mount) killedDaemon() int {
	rids, _ := m.registry.List() // without the list, no daemon is known to be killed
	for _, rid := range rids {
		if v, e := m.registry.Judge(rid, m.dev.metaFile, m.dev.dataFile); v == proof.Dying {
			return e.PID
		}
	}
	return 0
}

// killedHolder is killedDaemon for the daemon that has a quorum slot. A stored entry from before
// release 0.7 may name no slot. Its daemon may have any slot that no other one has.
func (m *Mount) killedHolder(slot int) (pid int) {
	rids, _ := m.registry.List()
	for _, rid := range rids {
		v, e := m.registry.Judge(rid, m.dev.metaFile, m.dev.dataFile)
		switch has, known := e.HasSlot(slot); {
		case v == proof.Dying && has:
			return e.PID
		case v == proof.Dying && !known:
			pid = e.PID
		case has && (v == proof.Alive || v == proof.Suspended):
			return 0
		}
	}
	return pid
}

func stillOpen(killed int) string {
	return fmt.Sprintf("the kernel has not closed the devices of the killed daemon %d yet: "+
		"check that they answer, then mount again", killed)
}

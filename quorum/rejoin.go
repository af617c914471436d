// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/format"
)

// rejoinPause is the wait between attempts of a member that cannot read or write its block.
const rejoinPause = time.Second

// rejoin makes the agent a member again, as a new mount would be, after [Agent.giveUp]
// because of err. left are the records that could not be written. It tries until the
// device works, and returns err if the agent is to end: after Close or Abort, if the slot
// belongs to another mount, or if err is neither of the device nor of slots that it can follow.
//
// In the original only a new mount becomes a member again. Here a member rejoins, because a
// short failure of the device would otherwise leave the volume without members.
func (a *Agent) rejoin(left []Action, err error) error {
	for {
		if a.closing.Load() || a.aborted.Load() {
			return err
		}
		if err = a.catchUp(err); err != nil {
			if !errors.Is(err, syscall.EIO) || errors.Is(err, ErrSlotStolen) {
				return err
			}
			a.rare.Warn("rejoin", "quorum member cannot read or write its block, retrying: check the devices (dmesg, "+
				"multipath -ll)", "slot", a.o.Slot, "err", err)
			time.Sleep(rejoinPause)
		}
		if left, err = a.sendAndRecord(left); err != nil {
			continue
		}
		if err = a.checkOwner(); err != nil {
			continue
		}
		if err = a.begin(); err == nil {
			a.o.Log.Info("quorum member is back", "slot", a.o.Slot)
			return nil
		}
	}
}

// checkOwner fails if another mount has recorded BEGIN in the slot.
func (a *Agent) checkOwner() error {
	qb, err := ReadSlot(a.o.Dev, a.fsid, a.o.Slot)
	if begin := qb.Events[format.QuorumBegin].Rid; err == nil && begin != a.o.Rid {
		return fmt.Errorf("quorum: slot %d: BEGIN is of rid %016x: %w", a.o.Slot, uint64(begin), ErrSlotStolen)
	}
	return err
}

// giveUp ends the member after an error: it stops the server, waits for its end, and sends
// and records what is still possible. It returns the records that could not be written. A
// slot that another mount uses now refuses them.
func (a *Agent) giveUp() (left []Action) {
	a.stopServer()
	a.mu.Lock()
	a.core.Ready()
	a.core.server = a.o.Server.State()
	a.core.Shutdown(a.now())
	a.mu.Unlock()
	left, _ = a.sendAndRecord(append(a.unrecorded, a.ready()...))
	a.unrecorded = nil
	return left
}

// sendAndRecord performs these actions. After a failure it returns the rest of them.
func (a *Agent) sendAndRecord(list []Action) (left []Action, err error) {
	for i, act := range list {
		if a.aborted.Load() {
			return nil, nil
		}
		switch act.Kind {
		case ActSend:
			a.send(act)
		case ActRecord:
			if err := a.record(act); err != nil {
				return list[i:], err
			}
		}
	}
	return nil, nil
}

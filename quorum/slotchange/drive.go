// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotchange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"
)

// StatusFile is the file of the status tree that takes a [Call], and shows the last one. A write
// does not wait for the leader, since the writer could not be killed meanwhile.
const StatusFile = "quorum_change.json"

// Call is a request on its way through a mount.
type Call struct {
	ID      uint32  `json:"id"`
	Request Request `json:"request"`
	Result  *Result `json:"result"` // nil until the leader has answered
}

// Mount is the [StatusFile] of a mount.
type Mount interface {
	Begin(Call) error
	Last() (*Call, error)
}

const (
	resultPoll = 20 * time.Millisecond
	leaderWait = time.Minute // covers a failover
	stepPoll   = 500 * time.Millisecond
)

// Drive has the leader carry out a request. It repeats a gradual one until the volume has the
// table, and tells each new obstacle to waits.
func Drive(m Mount, r Request, waits func(text string)) (*Result, error) {
	for told := ""; ; time.Sleep(stepPoll) {
		result, err := call(m, r)
		mayPass := errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EBUSY)
		if !r.Gradual || !mayPass {
			return result, err
		}
		if err.Error() != told {
			told = err.Error()
			waits(told)
		}
	}
}

func call(m Mount, r Request) (*Result, error) {
	const lost = "the mount has ended or does not answer: run the command again on a mount that stays: %w"
	id := rand.Uint32() | 1 // 0 stands for no call
	if err := m.Begin(Call{ID: id, Request: r}); err != nil {
		return nil, fmt.Errorf(lost, err)
	}
	for range leaderWait / resultPoll {
		time.Sleep(resultPoll)
		last, err := m.Last()
		switch {
		case err != nil:
			return nil, fmt.Errorf(lost, err)
		case last.ID != id:
			return nil, Obstaclef(syscall.ECANCELED, "another command or an upgrade has interrupted the change: "+
				"see scoutfs quorum-status, and run the command again")
		case last.Result == nil:
		case last.Result.Obstacle != nil:
			return nil, last.Result.Obstacle
		default:
			return last.Result, nil
		}
	}
	return nil, Obstaclef(syscall.EAGAIN, "no leader answers, and the next one may still make the change: "+
		"see scoutfs quorum-status")
}

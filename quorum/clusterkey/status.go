// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/base/syncs"
)

// StatusFile is the file of a mount's status tree that has its [Status] as JSON. Root writes the
// text of a [Request] to it.
const StatusFile = "cluster_key.json"

// Sources of a [Status].
const (
	FromLeader    = "leader"
	FromDevice    = "device"     // the leader was not asked, or has not answered
	FromOldLeader = "old_leader" // the device was read, because the leader has no key support
)

// Status is what a mount knows of the key. It has no secret. Its JSON is output of the command
// cluster-key, so its field names must not change.
type Status struct {
	Report
	Source   string `json:"source"`
	Refusals uint64 `json:"refusals"`          // how often this mount has refused a peer
	Damaged  bool   `json:"damaged,omitempty"` // both key blocks are damaged
}

// String is the text that [ParseText] reads.
func (r Request) String() string { return fmt.Sprintf("%s %d", r.Op, r.Generation) }

// ParseText reads a request for a change. The error is EINVAL.
func ParseText(text string) (Request, error) {
	word, number, _ := strings.Cut(strings.TrimSpace(text), " ")
	generation, err := strconv.ParseUint(number, 10, 48)
	for op := OpOn; op <= OpRotate && err == nil; op++ {
		if word == op.String() {
			return Request{op, generation}, nil
		}
	}
	return Request{}, syscall.EINVAL
}

var errNoKey = fmt.Errorf("the volume has no cluster key: run scoutfs cluster-key on: %w", syscall.ENOKEY)

// Cluster is the way to the leader through one mount. No call waits for long.
type Cluster interface {
	Status() (Status, error)
	// Begin sends a request. It fails with EOPNOTSUPP if mounts lack key support.
	Begin(Request) error
}

const drivePoll = 50 * time.Millisecond

// Drive makes a change and waits until all mounts have taken it over, also if leaders change
// meanwhile. It passes each status to progress. If ctx ends the wait, the leader still finishes a
// change that it has begun.
func Drive(ctx context.Context, c Cluster, op Op, progress func(Status)) (Status, error) {
	var first *Report
	for refused := false; ; {
		s, err := c.Status()
		if err != nil {
			return s, err
		}
		progress(s)
		if first == nil && s.Source == FromLeader {
			first = &s.Report
		}
		switch {
		case s.Source == FromOldLeader && op == OpOff && s.Mode == Off:
			return s, nil
		case s.Source == FromOldLeader:
			return s, ErrOldLeader
		case s.Source != FromLeader:
		case op == OpOn && s.Mode == On, op == OpOff && s.Mode == Off,
			op == OpRotate && s.Mode == On && s.Number > first.Generation:
			return s, nil
		case op == OpRotate && s.Mode == Off:
			return s, errNoKey
		case op == OpOn && len(s.Unsupported) > 0 && (refused || s.Generation != first.Generation):
			return s, fmt.Errorf("the key stays off, because these mounts have no key support: %s; upgrade or "+
				"unmount them (scoutfs mounts shows their hosts): %w", strings.Join(s.Unsupported, ", "),
				syscall.EOPNOTSUPP)
		case !s.Mode.IsChanging(), op == OpOff && s.Mode == TurningOn:
			err := c.Begin(Request{op, s.Generation})
			if refused = errors.Is(err, syscall.EOPNOTSUPP); err != nil && !refused {
				return s, err
			}
		}
		if !syncs.Sleep(ctx, drivePoll) {
			return s, context.Cause(ctx)
		}
	}
}

// Handover is the part of a mount's state that an upgrade needs for the key. A program without key
// support leaves it zero.
type Handover struct {
	Supported bool
	InUse     bool // the next program must support keys
	UDP, TCP  int  // descriptors of the member's sockets, or 0
}

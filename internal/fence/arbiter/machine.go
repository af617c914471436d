// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

// Machine is what one mount remembers about fencing. It is safe for concurrent use, and no method
// waits.
type Machine struct {
	own format.Rid

	until atomic.Int64 // the end of the lease; each write to a device reads it, without the mutex

	mu       sync.Mutex
	votes    int                 // +checklocks:mu; that win an election
	lease    lease               // +checklocks:mu
	majority majority            // +checklocks:mu
	relay    relay               // +checklocks:mu
	stamp    stamp               // +checklocks:mu; the last one that this mount has read
	settled  map[format.Rid]bool // +checklocks:mu; dead mounts that no server waits for
	unfenced map[format.Rid]bool // +checklocks:mu; a request of this mount's server has failed for them
}

// New returns the machine of a mount that no server has accepted yet. votes is how many members win
// an election.
func New(own format.Rid, votes int) *Machine {
	return &Machine{
		own: own, votes: votes, lease: lease{patience: LeaseTime},
		settled: make(map[format.Rid]bool), unfenced: make(map[format.Rid]bool),
	}
}

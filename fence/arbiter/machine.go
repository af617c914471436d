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
	votes    int                 // how many votes win an election; guarded by mu
	lease    lease               // guarded by mu
	majority majority            // guarded by mu
	relay    relay               // guarded by mu
	stamp    stamp               // the last one that this mount has read; guarded by mu
	settled  map[format.Rid]bool // dead mounts that no server waits for; guarded by mu
	unfenced map[format.Rid]bool // a request of this mount's server has failed for them; guarded by mu
}

// New returns the machine of a mount that no server has accepted yet. votes is how many members win
// an election.
func New(own format.Rid, votes int) *Machine {
	return &Machine{
		own: own, votes: votes, lease: lease{patience: LeaseTime},
		settled: make(map[format.Rid]bool), unfenced: make(map[format.Rid]bool),
	}
}

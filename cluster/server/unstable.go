// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"sync"
	"time"

	"scoutfs/format"
)

// behindTime is how long a healthy mount may keep a transaction open that precedes a change.
var behindTime = 10 * latePeriod

// laggards are the mounts whose open transactions keep the committed changes of other mounts from
// becoming stable. Watches and dumps wait for them, even if they hold no lock. Each mount asks for
// the stable sequence number to renew its lease, and that keeps the list up to date.
type laggards struct {
	mu     sync.Mutex
	newest uint64                 // the greatest sequence number of a committed item; guarded by mu
	byRid  map[format.Rid]laggard // guarded by mu
}

type laggard struct {
	seq   uint64 // the number of its open transaction
	since time.Time
}

// update takes the numbers of all open transactions, and that of the newest item in the log trees.
func (g *laggards) update(open map[format.Rid]uint64, newest uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.newest = max(g.newest, newest) // a merge removes log trees
	before := g.byRid
	g.byRid = make(map[format.Rid]laggard)
	for rid, seq := range open {
		if seq > g.newest {
			continue
		}
		if before[rid].seq == seq {
			g.byRid[rid] = before[rid]
		} else {
			g.byRid[rid] = laggard{seq, time.Now()}
		}
	}
}

// committed follows a commit of a mount.
func (g *laggards) committed(rid format.Rid) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.byRid, rid)
}

// overdue returns the mounts that should have committed by now.
func (g *laggards) overdue() (rids []format.Rid) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for rid, x := range g.byRid {
		if time.Since(x.since) >= behindTime {
			rids = append(rids, rid)
		}
	}
	return rids
}

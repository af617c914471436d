// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"time"

	"scoutfs/archive/objects"
	"scoutfs/bench/shaper"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// simLimits are those of the first destination if it is a bucket.
var simLimits = []shaper.Limits{
	{Link: 1 << 20, Bytes: 256 << 10, Period: time.Second},
	{Link: 1 << 20, Connections: 4},
	{Link: 1 << 20, Requests: 100, Period: time.Second},
	{},
}

// setSecondKind lets the seed choose what the second destination is. The first one is a directory,
// or for some seeds a bucket.
func (r *simRun) setSecondKind() {
	w := r.world
	r.second = Store2
	if r.plant != nil { // a lock could hide the damage
		return
	}
	if r.seed%3 == 0 {
		w.Store1.Set(simtest.Condition{Traits: Bucket.Traits, Limits: simLimits[r.seed/3%uint64(len(simLimits))]})
	}
	switch r.seed % 4 {
	case 0: // a bucket whose objects have not become cold yet
		withRanges := ColdBucket.Traits
		withRanges.HasRanges = true
		w.Store2.Set(simtest.Condition{Traits: withRanges})
	case 1:
		tape := ColdBucket.Traits
		tape.IsSerial = r.seed%8 == 1
		tape.Drives = 1 + int(r.seed%8/4)
		w.Store2.Set(simtest.Condition{Bandwidth: 4 << 20, Cold: time.Second, Ordered: true, Traits: tape})
		r.second = SimTape
		w.Site.SetStore(SimTape, w.Store2)
		w.EditPolicy(`"`+Store2+`"`, `"`+SimTape+`"`)
	case 2: // the locks are so short that some run out between two repacks
		w.Store2.Set(simtest.Condition{Traits: objects.Traits{Lock: 2 * time.Second, HasRanges: true}})
	}
}

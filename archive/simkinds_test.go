// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"time"

	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
)

// simTape is the address of the second destination in the runs in which a program serves it.
const simTape = "exec:tape"

// setSecondKind lets the seed choose what the second destination is. The first one is a directory,
// or for some seeds a bucket.
func (r *simRun) setSecondKind() {
	w := r.world
	r.second = store2
	if r.plant != nil { // a lock could hide the damage
		return
	}
	if r.seed%3 == 0 {
		w.store1.Set(bucket)
	}
	switch r.seed % 4 {
	case 0: // a bucket whose objects have not become cold yet
		withRanges := coldBucket.Traits
		withRanges.HasRanges = true
		w.store2.Set(simtest.Condition{Traits: withRanges})
	case 1:
		tape := coldBucket.Traits
		tape.IsSerial = r.seed%8 == 1
		tape.Drives = 1 + int(r.seed%8/4)
		w.store2.Set(simtest.Condition{Bandwidth: 4 << 20, Cold: time.Second, Ordered: true, Traits: tape})
		r.second = simTape
		w.site.SetStore(simTape, w.store2)
		w.EditPolicy(`"`+store2+`"`, `"`+simTape+`"`)
	case 2: // the locks are so short that some run out between two repacks
		w.store2.Set(simtest.Condition{Traits: traits.Traits{Lock: 2 * time.Second, HasRanges: true}})
	}
}

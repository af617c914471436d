// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"time"

	"scoutfs/archive/destination"
	"scoutfs/archive/policy"
)

// kind is the reason for a recall, and the rules that follow from it. All kinds are listed below.
// The zero value is that of a scrub, which heals a file.
type kind struct {
	purpose purpose
	// watermark returns the percentage of the volume that a prefetch may fill. It is nil for the
	// other kinds.
	watermark func(*policy.Policy) float64

	followsWaiters bool // it goes where applications wait, and leaves the rest to a job
	readsThrough   bool // the application probably reads the file from its start to its end
	isUrgent       bool // it goes before the other downloads, and so may stand in for a waiter's recall
	batchesSmall   bool // small files wait for each other, and are staged together
	staysInObject  bool // it tries each file once, in one object, and stops when an application waits
	countsUseAnew  bool // it commits, so that the use of the volume is exact
}

func lowWatermark(p *policy.Policy) float64  { return p.Release.Low }
func highWatermark(p *policy.Policy) float64 { return p.Release.High }

var (
	forWaiters = kind{followsWaiters: true, isUrgent: true}
	// forReader is for a waiter that continues a sequence.
	forReader  = kind{followsWaiters: true, isUrgent: true, readsThrough: true}
	forRequest = kind{batchesSmall: true}

	// The prefetches. Each has a file of its name, which chooses what to recall.
	forNeighbours = kind{purpose: unasked, watermark: lowWatermark, batchesSmall: true, staysInObject: true}
	forSequence   = kind{purpose: unasked, watermark: lowWatermark, isUrgent: true}
	forRest       = kind{purpose: unasked, watermark: lowWatermark, countsUseAnew: true}
	forOrdered    = kind{watermark: highWatermark, batchesSmall: true, countsUseAnew: true}
)

func (k kind) isPrefetch() bool { return k.watermark != nil }

// options say how files are recalled.
type options struct {
	kind
	pace    func(int) error   // see [destination.Fetcher.Pace]; its error stops the recall
	object  destination.Place // the only one that is read, if staysInObject is set
	damage  *damage           // what to heal in the only file
	prefers string            // a destination that is tried before the best one, or empty
	asked   time.Time         // when the request of a job was made
}

func unpaced(int) error { return nil }

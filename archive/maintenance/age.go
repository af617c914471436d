// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"slices"
	"time"

	"scoutfs/archive/env"
)

// maxSkew is how far clocks may differ without counting as wrong.
const maxSkew = time.Hour

// moment is a point in time by three clocks.
type moment struct {
	Host   time.Time // the time of day of the process
	Store  time.Time // the time by the destination's clock
	Uptime env.Uptime
}

// since returns the time from an earlier moment, and whether no wrong clock can have changed it.
func (m moment) since(earlier moment) (_ time.Duration, isCertain bool) {
	if m.Uptime.Boot != "" && m.Uptime.Boot == earlier.Uptime.Boot {
		return m.Uptime.Elapsed - earlier.Uptime.Elapsed, true
	}
	return min(m.Host.Sub(earlier.Host), m.Store.Sub(earlier.Store)), false
}

// ages returns how long before the last one each of the moments was at least. They are in their
// true order, and usually at most the given time apart.
//
// A longer gap may be the jump of a clock. The longest one does not count, and one more for each
// step backwards, which undoes a jump or is undone by one. So a wrong clock delays an expiry and
// does not hasten it, while each further moment makes the older ones age.
func ages(moments []moment, usual time.Duration) []time.Duration {
	jumps := 1
	for i := 1; i < len(moments); i++ {
		if gap, isCertain := moments[i].since(moments[i-1]); !isCertain && gap < -maxSkew {
			jumps++
		}
	}
	list, last := make([]time.Duration, len(moments)), len(moments)-1
	var longest []time.Duration // in ascending order
	for i := last - 1; i >= 0; i-- {
		gap, isCertain := moments[i+1].since(moments[i])
		switch {
		case isCertain:
		case gap < -maxSkew:
			gap = 0
		case gap-maxSkew > usual:
			longest, gap = append(longest, gap), 0
			slices.Sort(longest)
			if len(longest) > jumps {
				longest, gap = longest[1:], longest[0]
			}
		}
		list[i] = time.Duration(env.SumOf(int64(max(list[i+1], 0)), int64(gap)))
		if age, isCertain := moments[last].since(moments[i]); isCertain {
			list[i] = age
		}
	}
	return list
}

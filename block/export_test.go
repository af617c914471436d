// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import "scoutfs/iouring"

// RingMetrics returns what the process's rings have done; zero if there are
// none.
func RingMetrics() iouring.Metrics {
	p, err := sharedPool()
	if err != nil {
		return iouring.Metrics{}
	}
	return p.Metrics()
}

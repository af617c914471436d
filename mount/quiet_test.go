// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A slow server may use all the time of an attempt to upgrade, but a busy lock ends the attempt
// early.
func TestAwaitQuiet(t *testing.T) {
	const limit, never = 3 * time.Second, time.Hour
	for name, c := range map[string]struct {
		locks, session time.Duration // until they rest
		quiet          bool
		took           time.Duration
	}{
		"at rest":            {0, 0, true, 0},
		"slow server":        {0, 2 * time.Second, true, 2 * time.Second},
		"brief revocation":   {lockWait / 2, time.Second, true, time.Second},
		"silent server":      {0, never, false, limit},
		"endless revocation": {never, 0, false, lockWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), limit-time.Nanosecond)
			defer cancel()
			began := time.Now()
			after := func(d time.Duration) func() bool { return func() bool { return time.Since(began) >= d } }
			quiet := awaitQuiet(ctx, after(c.locks), after(c.session))
			if took := time.Since(began); quiet != c.quiet || took != c.took {
				t.Errorf("%s: %v after %v, want %v after %v", name, quiet, took, c.quiet, c.took)
			}
		})
	}
}

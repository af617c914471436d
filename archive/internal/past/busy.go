// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"context"
	"errors"
	"time"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/traits"
)

const (
	// longPatience is how long the mount waits for a busy server that nothing can replace.
	longPatience = 5 * time.Minute
	// shortPatience is how long it waits for the names in one of several destinations.
	shortPatience = 30 * time.Second
	// maxBusyPause is below the time after which a silent destination is given up.
	maxBusyPause = 4 * time.Second
)

// whileBusy repeats fn for as long as a server asks for that, or until the patience has run out.
func whileBusy(ctx context.Context, patience time.Duration, fn func() error) error {
	var refused time.Time
	for pause := time.Second / 2; ; pause = min(2*pause, maxBusyPause) {
		err := fn()
		if !errors.Is(err, traits.ErrBusy) {
			return err
		}
		if refused.IsZero() {
			refused = time.Now()
		}
		traits.ReportProgress(ctx)
		if time.Since(refused) >= patience || env.Sleep(ctx, pause) != nil {
			return err
		}
		traits.ReportProgress(ctx)
	}
}

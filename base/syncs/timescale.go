// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"os"
	"strconv"
	"time"
)

// This file lets tests on real mounts shorten the timeouts of the cluster protocol that no
// mount option changes.
//
// Those timeouts depend on each other: for example, a mount's lease must expire before a server may
// fence the mount. So one factor scales them all, and all mounts of a volume must have the same
// factor. It is not a setting for administrators.

// TimeScaleEnv names the environment variable with the factor, from 0.1 to 1. Any other value
// counts as 1.
const TimeScaleEnv = "SCOUTFS_TEST_TIME_SCALE"

var factor = parse(os.Getenv(TimeScaleEnv))

func parse(text string) float64 {
	if f, err := strconv.ParseFloat(text, 64); err == nil && f >= 0.1 && f <= 1 {
		return f
	}
	return 1
}

// TimeScale returns the factor that this process was started with.
func TimeScale() float64 { return factor }

// Scaled returns a timeout, scaled by the factor.
func Scaled(timeout time.Duration) time.Duration {
	return time.Duration(float64(timeout) * factor).Round(time.Millisecond)
}

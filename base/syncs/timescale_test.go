// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"testing"
	"time"
)

func TestOf(t *testing.T) {
	defer func(f float64) { factor = f }(factor)
	const timeout = 19 * time.Second
	for text, want := range map[string]time.Duration{
		"0.4": 7600 * time.Millisecond, "0.1": 1900 * time.Millisecond, "1": timeout,
		"": timeout, "0": timeout, "-1": timeout, "2": timeout, "NaN": timeout, "fast": timeout,
	} {
		if factor = parse(text); Scaled(timeout) != want {
			t.Errorf("%s=%q makes %v of %v, want %v", TimeScaleEnv, text, Scaled(timeout), timeout, want)
		}
	}
}

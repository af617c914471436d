// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package tier passes the setting keep from package policy, whose exported names are frozen, to the
// archiver.
package tier

import "time"

// Stage is what a rule means for the files from some age on.
type Stage struct {
	Age     time.Duration
	Rule    any      // a *policy.Rule without the expired copies
	Expired []string // their destinations
}

// Stages returns the stages of a *policy.Rule, by ascending age. A rule that keeps all its copies
// has none. Package policy sets it.
var Stages func(rule any) []Stage

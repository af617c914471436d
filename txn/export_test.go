// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

// MergeLogs is the work on one merge request.
var MergeLogs = mergeLogs

// Ending reports whether Close or Abort has stopped the merges.
func (e *Engine) Ending() bool { return e.working.Err() != nil }

// Events are the counters that the engine shares with its block cache.
func (e *Engine) Events() map[string]uint64 { return e.o.Cache.Events().Values() }

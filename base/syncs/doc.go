// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package syncs coordinates goroutines in ways that package sync lacks: mutexes that work in fake
// time, a gate that pauses background work, fair shares for users, calls in lockstep, samples of
// sources that may hang, and one scale for timeouts.
package syncs

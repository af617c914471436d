// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package stats counts what happens in a process: counters and their snapshots, histograms of
// durations, and log lines whose rate is limited.
package stats

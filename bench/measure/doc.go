// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package measure has the instruments of the benchmarks: disks with latency, a counter of FUSE
// requests, and the results of a run.
package measure

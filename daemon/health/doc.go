// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package health asks the mounts of this host for their [Facts], and judges them by the [Checks].
// It needs no root, and does not wait for a daemon that hangs. It also has the status files that a
// daemon writes for this purpose, and the metrics for Prometheus. See doc/guide/monitoring.md.
package health

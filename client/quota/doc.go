// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package quota does the work of the commands that limit usage: `scoutfs project` for directory
// trees, and those for quota rules.
package quota

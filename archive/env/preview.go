// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

// Preview is the report of a dry run.
type Preview struct {
	Report
	Unchecked int64 // the files for which the real task would read a copy first
}

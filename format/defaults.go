// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

// This file has the defaults of those mount options that a lower package also needs, for a
// caller that leaves a field zero. All other defaults stand in the table of package mount.

// The names are those of the fields of mountstate.MountOptions.
const (
	DefaultDataPreallocBlocks = 2048
	DefaultLockIdleCount      = 10000
	DefaultOrphanScanDelayMS  = 10000
)

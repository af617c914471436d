// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package past reads the files that an archive has for any time. It needs no volume, and cannot
// write to a destination. Package pastfs shows it as a file system.
package past

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package mountpoint makes, finds and removes FUSE mounts: mount(2) with its flags, the mount
// table, device numbers and dead mounts. It reads no FUSE request, and knows nothing of volumes.
package mountpoint

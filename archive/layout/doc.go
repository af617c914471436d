// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package layout says where the bytes of a file lie in its copy: the map of its data and holes, the
// checksums of its pieces, and the names of its segments.
package layout

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import "unsafe"

// shared is a string that shares the memory of b. It is valid only until
// b changes.
func shared(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import "fmt"

// Hex16 returns an fsid or a rid as it appears in output and in the names of files.
func Hex16[N ~uint64](id N) string { return fmt.Sprintf("%016x", uint64(id)) }

// Counted returns a number with its noun, such as "1 child" or "2 children".
func Counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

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

// InUnits converts bytes into the greatest unit from B, KB and MB to EB of which there is at least
// one. The units are powers of 1024, as in the output of the original.
func InUnits(bytes float64) (n float64, unit string) {
	units := []string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	for bytes >= 1024 && len(units) > 1 {
		bytes /= 1024
		units = units[1:]
	}
	return bytes, units[0]
}

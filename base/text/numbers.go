// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"strconv"
)

// Hex16 returns an fsid or a rid as it appears in output and in the names of files.
func Hex16[N ~uint64](id N) string { return fmt.Sprintf("%016x", uint64(id)) }

// Counted returns a number with its noun, such as "1 child" or "2 children".
func Counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Size returns bytes as all commands but the original's print them: three or four digits and a
// binary unit, such as 3B or 96.6MiB. It is one word, which [ParseSize] and `sort -h` can read.
func Size[N ~int | ~int64 | ~uint64 | ~float64](bytes N) string {
	units := [...]string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB", "ZiB", "YiB"}
	n, unit := float64(bytes), 0
	for ; n >= 1023.5 && unit < len(units)-1; unit++ {
		n /= 1024
	}
	decimals := 0
	if unit > 0 && n < 9.995 {
		decimals = 2
	} else if unit > 0 && n < 99.95 {
		decimals = 1
	}
	return strconv.FormatFloat(n, 'f', decimals, 64) + units[unit]
}

// InUnits converts bytes into the greatest unit from B, KB and MB to EB of which there is at least
// one. It is only for the commands of the original, whose units are powers of 1024 too.
func InUnits(bytes float64) (n float64, unit string) {
	units := []string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	for bytes >= 1024 && len(units) > 1 {
		bytes /= 1024
		units = units[1:]
	}
	return bytes, units[0]
}

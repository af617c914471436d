// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"os"
	"strings"

	"scoutfs/host/mountpoint"
)

// hint returns the known option that is most similar to an unknown one, or "".
func hint(name string) string {
	var known []string
	for i := range optionTable {
		known = append(known, optionTable[i].words()...)
	}
	known = append(known, mountpoint.FlagNames()...)
	best, least := "", max(len(name)/3, 1)
	for _, k := range known {
		d := distance(strings.ToLower(name), k)
		if strings.HasPrefix(k, name) && len(name) > 3 {
			d = 1 // a prefix
		}
		if d <= least && k != name {
			best, least = k, d-1
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(", did you mean %s?", best)
}

// distance is how many letters have to be changed, added or removed to turn a into b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, diagonal+1, row[j]+1)
		}
	}
	return row[len(b)]
}

// sameFile reports whether two paths lead to the same file.
func sameFile(a, b string) bool {
	sa, errA := os.Stat(a)
	sb, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(sa, sb)
}

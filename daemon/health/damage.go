// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"strings"
)

// namedBlocks is how many damaged blocks a finding names.
const namedBlocks = 4

func blockDamaged(f *Facts, found report) {
	blocks := f.Vitals.DamagedBlocks
	if len(blocks) == 0 {
		return
	}
	var names []string
	for _, b := range blocks[:min(len(blocks), namedBlocks)] {
		names = append(names, b.String())
	}
	if more := len(blocks) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more blocks", more))
	}
	found(f.onDevices("check --salvage"),
		"%s cannot be read, and calls that need these items fail: unmount everywhere, then salvage the volume",
		strings.Join(names, ", "))
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"fmt"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/format"
)

// pageSize is the unit in which the kernel locks, clears and drops the data of files.
const pageSize = format.SmallSize

// CheckPageSize refuses a kernel whose pages have a size for which the rules do not hold.
func CheckPageSize(bytes int) error {
	if bytes == pageSize {
		return nil
	}
	return fmt.Errorf("this kernel has pages of %d KiB, with which a mount cannot keep its caches right: "+
		"boot a kernel with pages of %d KiB: %w", bytes>>10, pageSize>>10, text.Explained(syscall.EOPNOTSUPP))
}

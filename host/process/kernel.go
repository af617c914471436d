// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// IsKernelAtLeast reports whether Linux has a version or a later one. An unknown release counts as
// an old one.
func IsKernelAtLeast(major, minor int) bool {
	var name unix.Utsname
	var hasMajor, hasMinor int
	_ = unix.Uname(&name)
	_, _ = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &hasMajor, &hasMinor)
	return hasMajor > major || hasMajor == major && hasMinor >= minor
}

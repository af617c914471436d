// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"fmt"
	"math"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrNoRoom says that an input is within its limit, but too large for [Room].
var ErrNoRoom = fmt.Errorf("it is too large for the memory limit of this process: raise ulimit -v and ulimit -d: %w",
	syscall.EFBIG)

// Room returns how many bytes of input this process can keep and decode under its resource limits.
// Go cannot recover from an allocation that exceeds them.
func Room() int64 {
	const (
		overhead = 8       // a growing buffer and the decoded values take a multiple of the input
		least    = 8 << 20 // the heap has usually freed that much
	)
	room := int64(math.MaxInt64 / overhead)
	for _, resource := range []int{unix.RLIMIT_AS, unix.RLIMIT_DATA} {
		var limit unix.Rlimit
		if unix.Getrlimit(resource, &limit) != nil || limit.Cur > math.MaxInt64 {
			continue
		}
		status, _ := Current.Status() // without /proc, only the limit counts
		used := status.Mapped
		if resource == unix.RLIMIT_DATA {
			used = status.Data
		}
		room = min(room, (int64(limit.Cur)-int64(used))/overhead)
	}
	return max(room, least)
}

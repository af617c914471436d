// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simdisk

import (
	"sync/atomic"

	"scoutfs/block"
)

// Lossy is a disk with another user, whose flush fails after each batch of writes and loses them.
// The flushes of the Lossy itself succeed.
type Lossy struct {
	*Disk
	failures atomic.Uint64
}

// Do implements [block.Device].
func (l *Lossy) Do(ops []block.Op) error {
	err := l.Disk.Do(ops)
	if l.Unflushed() > 0 {
		l.Drop()
		l.failures.Add(1)
	}
	return err
}

// FlushFailures implements [block.FlushCounter].
func (l *Lossy) FlushFailures() uint64 { return l.failures.Load() }

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"fmt"
	"syscall"
)

// CorruptError is the error for bytes on a device or from a peer that the format
// does not allow. It matches syscall.EIO.
type CorruptError struct {
	Device string // path or name, may be empty
	Blkno  Blkno  // counts small or large blocks, whichever the structure uses
	Reason string // one line: structure, key, what was found and expected
}

// Error names device, block and reason in one line.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("corrupt: device %s block %d: %s", e.Device, e.Blkno, e.Reason)
}

// Is makes errors.Is(err, syscall.EIO) true: programs get that number.
func (e *CorruptError) Is(target error) bool { return target == syscall.EIO }

// StaleError is the error if the device has another version of a block than the
// reference names: the reference is old, or the block is corrupt. Readers
// that can get newer roots retry. It matches syscall.ESTALE.
type StaleError struct {
	Device string
	Ref    BlockRef
	Reason string
}

// Error names device, block and reason in one line.
func (e *StaleError) Error() string {
	return fmt.Sprintf("stale or corrupt: device %s block %d seq %016x: %s", e.Device, e.Ref.Blkno, e.Ref.Seq, e.Reason)
}

// Is makes errors.Is(err, syscall.ESTALE) true.
func (e *StaleError) Is(target error) bool { return target == syscall.ESTALE }

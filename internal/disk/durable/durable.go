// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package durable writes to a device that has other users. A failed flush may lose the writes of
// each of them, but only its caller gets the error. See doc/reference/protocol.md#failed-flushes.
package durable

import (
	"fmt"
	"syscall"
)

// Device is the part of a block.Device that this package needs.
type Device interface {
	Flush() error
	Name() string
}

// Failures is how many flushes of d have failed, or 0 if d does not count them.
func Failures(d Device) uint64 {
	if c, ok := d.(interface{ FlushFailures() uint64 }); ok {
		return c.FlushFailures()
	}
	return 0
}

// Write calls write and flushes d. It also fails if the flush of another user fails meanwhile.
// After an error, all writes have to be repeated.
func Write(d Device, write func() error) error {
	failures := Failures(d)
	if err := write(); err != nil {
		return err
	}
	if err := d.Flush(); err != nil {
		return err
	}
	if Failures(d) != failures {
		return fmt.Errorf("flush %s: failed for another user of the device: %w", d.Name(), syscall.EIO)
	}
	return nil
}

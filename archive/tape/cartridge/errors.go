// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"errors"

	"scoutfs/archive/tape/scsi"
)

// Fault is an error that lies with the cartridge, and not with the drive.
type Fault string

// Error returns the text.
func (f Fault) Error() string { return string(f) }

// The faults that have no sense code.
const (
	ErrForeign  Fault = "it has no label of this server, and is left alone"
	ErrDamaged  Fault = "a tape file is unreadable or has a wrong checksum"
	ErrMismatch Fault = "it does not end as the catalogue says"
	ErrAhead    Fault = "it has objects that the catalogue lacks"
)

// IsFault reports whether an error lies with the cartridge.
func IsFault(err error) bool {
	_, ok := errors.AsType[Fault](err)
	return ok || errors.Is(err, scsi.ErrEndOfData) || errors.Is(err, scsi.ErrLength) ||
		scsi.IsMediumError(err)
}

// IsUnreadable reports whether a fault is one that a bad drive can cause too.
func IsUnreadable(err error) bool { return scsi.IsMediumError(err) || errors.Is(err, ErrDamaged) }

// ErrOpenEnd says that a cartridge has all that the catalogue knows, but that nothing can follow.
var ErrOpenEnd = errors.New("its data has no end mark, as after a power cut")

// LocalError is a failure of the spool or the catalogue, which says nothing against a drive.
type LocalError struct{ Err error }

// Error returns the text of the cause.
func (e LocalError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e LocalError) Unwrap() error { return e.Err }

// IsLocal reports whether an error is a [LocalError].
func IsLocal(err error) bool { return errors.As(err, new(LocalError)) }

// Local makes an error a [LocalError], unless it is nil.
func Local(err error) error {
	if err == nil {
		return nil
	}
	return LocalError{err}
}

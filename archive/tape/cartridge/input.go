// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"errors"
	"io"

	"github.com/cespare/xxhash/v2"
)

// Input is an object on its way to a cartridge. Each attempt to write the object needs a new Input.
type Input struct {
	Object
	Open func() (io.ReadCloser, error)
	Err  error // why the object could not be read from the disk

	body io.ReadCloser
	sum  *xxhash.Digest
	done int64 // the number of records that were read so far
}

// IsWhole reports whether all its records were given to the drive.
func (in *Input) IsWhole() bool { return in.IsDeleted || in.Err == nil && in.done == records(in.Size) }

// fill reads the next record, and reports whether there is one.
func (in *Input) fill(b []byte) bool {
	if in.sum == nil {
		in.sum = xxhash.New()
		in.body, in.Err = in.Open()
	}
	if in.Err != nil || in.IsWhole() {
		return false
	}
	n := min(in.Size-in.done*RecordSize, RecordSize)
	clear(b[n:])
	_, in.Err = io.ReadFull(in.body, b[:n])
	in.sum.Write(b)
	in.done++
	if in.IsWhole() && in.sum.Sum64() != in.Sum {
		in.Err = errors.New("the object has changed in the spool: check that disk")
	}
	return in.Err == nil
}

func (in *Input) close() {
	if in.body != nil {
		in.body.Close()
	}
}

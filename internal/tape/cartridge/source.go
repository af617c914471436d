// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"errors"
	"io"

	"github.com/cespare/xxhash/v2"
)

// Source is an object on its way to a cartridge. It serves for one attempt.
type Source struct {
	Object
	Open func() (io.ReadCloser, error)
	Err  error // why its bytes could not be had

	body io.ReadCloser
	sum  *xxhash.Digest
	done int64 // records
}

// IsWhole reports whether all its records were given to the drive.
func (s *Source) IsWhole() bool { return s.IsDeleted || s.Err == nil && s.done == records(s.Size) }

// fill reads the next record, and reports whether there is one.
func (s *Source) fill(b []byte) bool {
	if s.sum == nil {
		s.sum = xxhash.New()
		s.body, s.Err = s.Open()
	}
	if s.Err != nil || s.IsWhole() {
		return false
	}
	n := min(s.Size-s.done*RecordSize, RecordSize)
	clear(b[n:])
	_, s.Err = io.ReadFull(s.body, b[:n])
	s.sum.Write(b)
	s.done++
	if s.IsWhole() && s.sum.Sum64() != s.Sum {
		s.Err = errors.New("the object has changed in the spool: check that disk")
	}
	return s.Err == nil
}

func (s *Source) close() {
	if s.body != nil {
		s.body.Close()
	}
}

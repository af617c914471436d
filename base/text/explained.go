// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"strings"
)

// This file marks error numbers that only classify an error. The sentence before such a
// number is complete, and the number's own text would add nothing to it.

type class struct{ error }

func (c class) Unwrap() error { return c.error }

// Explained returns an error that reads like err and matches it, for the last %w of a complete
// sentence.
func Explained(err error) error { return class{err} }

// OfError returns the text of err, without its last part if that comes from [Explained].
func OfError(err error) string {
	if c := (class{}); errors.As(err, &c) {
		return strings.TrimSuffix(err.Error(), ": "+c.Error())
	}
	return err.Error()
}
